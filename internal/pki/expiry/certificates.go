package expiry

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// maxChain bounds the issuers that are followed from a certificate, because authorities may sign each other in a circle.
const maxChain = 8

// OfCertificates returns the deadline of the X.509 certificates in a file, which may have any content.
//
// A file that begins with the certificate of a server or client works until the first such certificate, or one of its issuers in the
// file, expires without a successor. Any other file is a bundle of authorities. Nothing shows which of them are in use, and public
// bundles always have old ones, so a bundle works until its last authority expires.
func OfCertificates(content []byte) Deadline {
	all := parse(content)
	if len(all) == 0 {
		return Deadline{}
	}
	var limit *x509.Certificate
	if isAuthority(all[0]) {
		limit = limitOfBundle(all)
	} else {
		limit = limitOfLeaves(all)
	}
	what := "the certificate"
	if len(all) > 1 {
		what = fmt.Sprintf("certificate %d of %d", slices.Index(all, limit)+1, len(all))
	}
	return Deadline{What: what, At: limit.NotAfter, Notice: noticeFor(limit)}
}

// noticeFor is shorter for short-lived certificates. Programs renew those when a third of the lifetime is left, so only the last quarter
// shows that a renewal has failed.
func noticeFor(c *x509.Certificate) time.Duration {
	return min(Notice, c.NotAfter.Sub(c.NotBefore)/4)
}

// parse returns the certificates of a DER file, or the readable PEM certificates anywhere in a text.
func parse(content []byte) []*x509.Certificate {
	if !bytes.Contains(content, []byte("-----BEGIN CERTIFICATE-----")) {
		all, _ := x509.ParseCertificates(content) // Most files are not certificates.
		return all
	}
	// Configuration files indent the certificates that they contain.
	unindented := make([]byte, 0, len(content))
	for line := range bytes.Lines(content) {
		unindented = append(unindented, bytes.TrimLeft(line, " \t")...)
	}
	var all []*x509.Certificate
	for block, rest := pem.Decode(unindented); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, c)
		}
	}
	return all
}

// limitOfLeaves returns the certificate whose expiry first breaks a chain of a server or client.
func limitOfLeaves(all []*x509.Certificate) *x509.Certificate {
	names := func(c *x509.Certificate) string { return fmt.Sprint(c.RawSubject, c.DNSNames, c.IPAddresses, c.URIs) }
	successors, issuers := longestLasting(all, names), longestLasting(all, subject)
	var limits []*x509.Certificate
	for _, c := range all {
		if !isAuthority(c) {
			limits = append(limits, limitOfChain(successors[names(c)], issuers))
		}
	}
	return slices.MinFunc(limits, byExpiry)
}

// limitOfBundle returns the certificate whose expiry breaks the last chain. A root that is there with an intermediate authority counts
// only as a part of that chain.
func limitOfBundle(all []*x509.Certificate) *x509.Certificate {
	issuers, hasIssued := longestLasting(all, subject), map[string]bool{}
	for _, c := range all {
		if !selfIssued(c) {
			hasIssued[string(c.RawIssuer)] = true
		}
	}
	var limits []*x509.Certificate
	for _, c := range all {
		if !hasIssued[subject(c)] {
			limits = append(limits, limitOfChain(c, issuers))
		}
	}
	if len(limits) == 0 {
		limits = all // They have signed each other.
	}
	return slices.MaxFunc(limits, byExpiry)
}

// limitOfChain returns the first to expire of a certificate and its issuers.
func limitOfChain(c *x509.Certificate, issuers map[string]*x509.Certificate) *x509.Certificate {
	chain := []*x509.Certificate{c}
	for len(chain) <= maxChain && !selfIssued(c) {
		if c = issuers[string(c.RawIssuer)]; c == nil {
			break
		}
		chain = append(chain, c)
	}
	return slices.MinFunc(chain, byExpiry)
}

// longestLasting returns, for each name, the certificate that expires last.
func longestLasting(all []*x509.Certificate, nameOf func(*x509.Certificate) string) map[string]*x509.Certificate {
	best := map[string]*x509.Certificate{}
	for _, c := range all {
		if name := nameOf(c); best[name] == nil || byExpiry(c, best[name]) > 0 {
			best[name] = c
		}
	}
	return best
}

// isAuthority also accepts roots from before version 3, which cannot say that they are authorities.
func isAuthority(c *x509.Certificate) bool { return c.IsCA || c.Version < 3 && selfIssued(c) }

func selfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, c.RawIssuer) }

func subject(c *x509.Certificate) string { return string(c.RawSubject) }

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

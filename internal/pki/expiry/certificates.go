package expiry

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// maxChain limits how many issuers are followed from a certificate, because cross-signed authorities can form a cycle.
const maxChain = 8

// OfCertificates returns the time at which a file of X.509 certificates stops working. It returns the zero Deadline if the content has
// no certificates.
//
// If the file begins with a leaf (server or client) certificate, it stops working as soon as any leaf, or one of that leaf's issuers in
// the file, expires. A certificate is ignored if the file also has a renewed one with the same names.
//
// Any other file is a CA bundle, which works until its last authority expires. That is because nothing shows which authorities are in
// use, and public bundles always contain old ones.
func OfCertificates(content []byte) Deadline {
	all := parse(content)
	if len(all) == 0 {
		return Deadline{}
	}
	var limiting *x509.Certificate
	if isAuthority(all[0]) {
		limiting = limitingCertOfBundle(all)
	} else {
		limiting = limitingCertOfLeaves(all)
	}
	what := "the certificate"
	if len(all) > 1 {
		what = fmt.Sprintf("certificate %d of %d", slices.Index(all, limiting)+1, len(all))
	}
	return Deadline{What: what, At: limiting.NotAfter, Notice: noticeFor(limiting)}
}

// noticeFor returns how long before a certificate's expiry the warning begins. This is at most a quarter of the lifetime, because
// programs renew short-lived certificates when a third is left. An earlier warning would not mean that a renewal has failed.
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

// limitingCertOfLeaves returns the certificate whose expiry first breaks a chain of a server or client.
func limitingCertOfLeaves(all []*x509.Certificate) *x509.Certificate {
	names := func(c *x509.Certificate) string { return fmt.Sprint(c.RawSubject, c.DNSNames, c.IPAddresses, c.URIs) }
	successors, issuers := longestLasting(all, names), longestLasting(all, subject)
	var limits []*x509.Certificate
	for _, c := range all {
		if !isAuthority(c) {
			limits = append(limits, limitingCertOfChain(successors[names(c)], issuers))
		}
	}
	return slices.MinFunc(limits, byExpiry)
}

// limitingCertOfBundle returns the certificate whose expiry breaks the bundle's last valid chain. A root that issued an intermediate
// authority in the bundle is considered only as a part of that intermediate's chain.
func limitingCertOfBundle(all []*x509.Certificate) *x509.Certificate {
	issuers, hasIssued := longestLasting(all, subject), map[string]bool{}
	for _, c := range all {
		if !selfIssued(c) {
			hasIssued[string(c.RawIssuer)] = true
		}
	}
	var limits []*x509.Certificate
	for _, c := range all {
		if !hasIssued[subject(c)] {
			limits = append(limits, limitingCertOfChain(c, issuers))
		}
	}
	if len(limits) == 0 {
		limits = all // The authorities form a cycle.
	}
	return slices.MaxFunc(limits, byExpiry)
}

// limitingCertOfChain returns the first to expire of a certificate and its issuers.
func limitingCertOfChain(c *x509.Certificate, issuers map[string]*x509.Certificate) *x509.Certificate {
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

// isAuthority reports whether c is a CA certificate. That includes self-issued certificates from before X.509 version 3, which have no
// CA flag.
func isAuthority(c *x509.Certificate) bool {
	isLegacyRoot := c.Version < 3 && selfIssued(c)
	return c.IsCA || isLegacyRoot
}

func selfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, c.RawIssuer) }

func subject(c *x509.Certificate) string { return string(c.RawSubject) }

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

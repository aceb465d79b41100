package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// Verify checks that the first certificate of chain was issued under one of the roots, is valid at now and allows the
// use, and returns its identity. Errors have the kind errs.Unauthenticated and name the cause.
func Verify(chain, roots []*x509.Certificate, now time.Time, use x509.ExtKeyUsage) (ID, error) {
	if len(chain) == 0 {
		return ID{}, errs.New(errs.Unauthenticated, "cannot verify certificate: none was presented")
	}
	opts := x509.VerifyOptions{
		Roots:         certPool(roots),
		Intermediates: certPool(chain[1:]),
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{use},
	}
	if _, err := chain[0].Verify(opts); err != nil {
		return ID{}, verificationError(err, chain[0], now)
	}
	id, err := FromCert(chain[0])
	if err != nil {
		return ID{}, errs.New(errs.Unauthenticated, "cannot verify certificate: %w", err)
	}
	return id, nil
}

// VerifyLate is like [Verify], but also accepts an expired or not yet valid certificate if the callback late recognises its name and
// key. This prevents a lockout after a long shutdown or with a wrong clock.
func VerifyLate(chain, roots []*x509.Certificate, now time.Time, use x509.ExtKeyUsage, late func(ID, *x509.Certificate) bool) (ID, error) {
	id, err := Verify(chain, roots, now, use)
	if err == nil || late == nil || len(chain) == 0 {
		return id, err
	}
	// Verify again at a time when the certificate was valid, so that everything but the current time is still checked.
	for _, root := range roots {
		signed, signedErr := Verify(chain, []*x509.Certificate{root}, laterNotBefore(chain[0], root), use)
		if signedErr == nil && late(signed, chain[0]) {
			return signed, nil
		}
	}
	return ID{}, err
}

// laterNotBefore returns a time at which a leaf and its authority are both valid. A leaf never outlives its authority.
func laterNotBefore(leaf, root *x509.Certificate) time.Time {
	if root.NotBefore.After(leaf.NotBefore) {
		return root.NotBefore
	}
	return leaf.NotBefore
}

// verificationError wraps err, and adds a hint for the two usual causes: the validity period and an unknown authority.
func verificationError(err error, leaf *x509.Certificate, now time.Time) error {
	e := errs.New(errs.Unauthenticated, "cannot verify certificate: %w", err)
	var invalid x509.CertificateInvalidError
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && now.Before(leaf.NotBefore):
		return e.WithHint("the certificate is not yet valid at the local time %s: check the clocks on both sides", now.UTC().Format(time.RFC3339))
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return e.WithHint("the certificate expired at %s: renew it, or check the clocks on both sides", leaf.NotAfter.UTC().Format(time.RFC3339))
	case errors.As(err, &unknown):
		return e.WithHint("it was issued by another cluster, or by an authority that is retired")
	}
	return e
}

func certPool(certs []*x509.Certificate) *x509.CertPool {
	p := x509.NewCertPool()
	for _, c := range certs {
		p.AddCert(c)
	}
	return p
}

// VerifyPinnedChain returns a tls.Config.VerifyConnection that trusts a server of the cluster if a pinned certificate in its chain (see
// [SPKIPin]) signed its leaf. It ignores the time, because a machine joins before its clock is set. An empty cluster matches any.
func VerifyPinnedChain(pins []string, cluster string) func(tls.ConnectionState) error {
	pins = slices.Clone(pins)
	return func(cs tls.ConnectionState) error {
		chain := cs.PeerCertificates
		var roots []*x509.Certificate
		for _, c := range chain {
			if slices.Contains(pins, SPKIPin(c)) {
				roots = append(roots, c)
			}
		}
		if len(roots) == 0 {
			return errs.New(errs.Unauthenticated, "cannot verify server: no certificate in its chain has a pinned key").
				WithHint("the server belongs to another cluster, or its authority was rotated since this machine's user-data was made")
		}
		anyTime := func(ID, *x509.Certificate) bool { return true }
		id, err := VerifyLate(chain, roots, chain[0].NotBefore, x509.ExtKeyUsageServerAuth, anyTime)
		if err != nil {
			return err
		}
		return checkIdentity(id, cluster, []Kind{Server}, "")
	}
}

// checkIdentity returns an error unless a verified identity has the given cluster, kind and name. Empty arguments match everything.
func checkIdentity(id ID, cluster string, kinds []Kind, name string) error {
	switch {
	case cluster != "" && id.Cluster != cluster:
		return errs.New(errs.Unauthenticated, "cannot accept certificate of %s: it is of another cluster", id)
	case len(kinds) > 0 && !slices.Contains(kinds, id.Kind):
		return errs.New(errs.Unauthenticated, "cannot accept certificate of %s: no %s may connect here", id, id.Kind)
	case name != "" && id.Name != name:
		return errs.New(errs.Unauthenticated, "cannot accept certificate of %s: expected %s", id, name)
	}
	return nil
}

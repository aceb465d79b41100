package ca

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
)

// renewRetry is the delay after a failed renewal. The certificate is valid for another two weeks.
const renewRetry = time.Minute

// RenewConfig of a Renewer. All fields but Outdated are required.
type RenewConfig struct {
	CA *CA
	// Store has this member's key and certificate.
	Store *pki.Store
	// Member is this member's name.
	Member string
	// Hosts are the names and addresses for the certificate.
	Hosts func() []string
	// Changed returns a channel that is closed when the authorities change. It is called before they are read.
	Changed func() <-chan struct{}
	// Outdated reports whether the state's authorities are older than those in Store. Nothing is renewed meanwhile.
	Outdated func() bool
	Logger   *slog.Logger
}

// Renewer keeps a member's certificate and roots on disk current. It renews the certificate at half its lifetime, or when the signing
// authority or the member's hosts change, and stores new roots immediately. It needs no leader.
type Renewer struct {
	config RenewConfig
	// mu is held while the certificate is renewed.
	mu sync.Mutex
}

// NewRenewer makes a Renewer.
func NewRenewer(c RenewConfig) (*Renewer, error) {
	if c.CA == nil || c.Store == nil || c.Member == "" || c.Hosts == nil || c.Changed == nil || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot make renewer: a field of its configuration is missing")
	}
	return &Renewer{config: c}, nil
}

// Run renews until ctx ends.
func (r *Renewer) Run(ctx context.Context) error {
	for {
		changed := r.config.Changed()
		wait := r.Renew(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// Renew renews whatever is due and returns the time until the next attempt. It logs failures.
func (r *Renewer) Renew(ctx context.Context) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	wait, err := r.renewIfDue()
	if errs.Is(err, errs.Unavailable) {
		r.config.Logger.DebugContext(ctx, "cannot renew this server's certificate yet", "error", err)
		return renewRetry
	}
	if err != nil {
		r.config.Logger.WarnContext(ctx, "cannot renew this server's certificate", "error", err)
		return renewRetry
	}
	return wait
}

func (r *Renewer) renewIfDue() (time.Duration, error) {
	if r.config.Outdated != nil && r.config.Outdated() {
		return 0, errs.New(errs.Unavailable, "the state has not caught up")
	}
	a := r.config.CA
	now := a.config.Now()
	_, signer, err := a.active(a.config.State(), pki.Server)
	if err != nil {
		return 0, err
	}
	cert, err := r.config.Store.Certificate()
	if err != nil {
		return 0, err
	}
	roots := a.RootsPEM()
	hosts := r.config.Hosts()
	dueByDate := !now.Before(pki.RenewAt(cert.Leaf)) || now.Before(cert.Leaf.NotBefore)
	lacksHost := func(host string) bool { return cert.Leaf.VerifyHostname(host) != nil }
	due := dueByDate || cert.Leaf.CheckSignatureFrom(signer) != nil || slices.ContainsFunc(hosts, lacksHost)
	var chain []byte
	switch {
	case due:
		if chain, err = a.IssueServer(r.config.Member, &r.config.Store.Key().PublicKey, hosts); err != nil {
			return 0, err
		}
	case bytes.Equal(roots, pki.EncodeCerts(r.config.Store.Roots()...)):
		return pki.RenewAt(cert.Leaf).Sub(now), nil
	// Only the roots have changed. Store them with the existing certificate.
	default:
		chain = chainPEM(pki.Server, cert.Leaf, signer)
	}
	if err := r.config.Store.Put(chain, roots); err != nil {
		return 0, err
	}
	certs, err := pki.ParseCerts(chain)
	if err != nil {
		return 0, err
	}
	r.config.Logger.Info("this server's certificate or roots were replaced", "until", certs[0].NotAfter, "renewed", due)
	return pki.RenewAt(certs[0]).Sub(now), nil
}

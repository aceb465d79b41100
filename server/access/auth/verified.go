package auth

import (
	"crypto/x509"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/pki"
)

// maxVerified bounds the connections whose chains are remembered. Further ones are verified at every call.
const maxVerified = 4096

// verifiedChains caches verified client certificate chains, so that a busy connection does not need a signature check for every call.
// Validity periods are whole seconds, so a result is valid for the rest of the current second unless the roots change. Revocations and
// roles are never cached.
type verifiedChains struct {
	mu     sync.Mutex
	second int64
	roots  []*x509.Certificate
	ids    map[*x509.Certificate]identity
}

// identity is a certificate's holder, and the two names by which it can be revoked.
type identity struct {
	pki.ID
	serial, fingerprint string
}

func (v *verifiedChains) verify(chain, roots []*x509.Certificate, now time.Time) (identity, error) {
	v.mu.Lock()
	if v.ids == nil || v.second != now.Unix() || !slices.Equal(v.roots, roots) {
		v.second, v.roots, v.ids = now.Unix(), slices.Clone(roots), map[*x509.Certificate]identity{}
	}
	ids := v.ids
	id, known := ids[chain[0]]
	v.mu.Unlock()
	if known {
		return id, nil
	}
	holder, err := pki.Verify(chain, roots, now, x509.ExtKeyUsageClientAuth)
	id = identity{holder, pki.Serial(chain[0]), pki.CertFingerprint(chain[0])}
	v.mu.Lock()
	defer v.mu.Unlock()
	if err == nil && len(ids) < maxVerified {
		ids[chain[0]] = id
	}
	return id, err
}

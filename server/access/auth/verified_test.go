package auth

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/pki"
)

func TestCachedChainEndsWithItsRootOrValidity(t *testing.T) {
	authority, err := pki.NewAuthority("c-1", now)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := authority.Issue(pki.Leaf{ID: pki.ID{Cluster: "c-1", Kind: pki.User, Name: "ann"}, Key: authority.Cert.PublicKey, TTL: time.Hour}, now)
	if err != nil {
		t.Fatal(err)
	}
	var cache verifiedChains
	roots, lastSecond := []*x509.Certificate{authority.Cert}, leaf.NotAfter.Add(-time.Second/2)
	for i, call := range []struct {
		roots []*x509.Certificate
		at    time.Time
		valid bool
	}{
		{roots, now, true},
		{roots, now, true}, // From the cache.
		{nil, now, false},  // The root is not trusted any more.
		{nil, now, false},
		{roots, lastSecond, true},
		{roots, lastSecond.Add(time.Second), false}, // The certificate has expired.
	} {
		if id, err := cache.verify([]*x509.Certificate{leaf}, call.roots, call.at); (err == nil && id.Name == "ann") != call.valid {
			t.Errorf("call %d: %v, %v; want valid = %t", i, id, err, call.valid)
		}
	}
}

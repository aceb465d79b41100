package download

import (
	"crypto/sha512"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// When a pool's software is locked, the servers store its downloads by SHA-256, and the agent must not contact the original site. That
// includes /opt/c, for which the manifest gives only a SHA-512, so that the agent has to try the stored files in turn.
func TestLockedDownloadsComeFromTheServers(t *testing.T) {
	h, _, _ := hosttest.New(t)
	store, site := &hosttest.Store{}, newSite(t, nil)
	h.Stored = store
	lock := &agentv1.PackageLock{Id: "1", Downloads: [][]byte{store.Add([]byte("a")), store.Add([]byte("b")), store.Add([]byte("c"))}}
	sha512OfC := sha512.Sum512([]byte("c"))
	pool := &agentv1.PoolComponent{PackageLock: lock, Downloads: []*agentv1.Download{
		{Path: "/opt/a", Urls: []string{site.URL}, Sha256: sum([]byte("a"))},
		{Path: "/opt/c", Urls: []string{site.URL}, Sha512: sha512OfC[:]},
	}}
	for _, want := range pool.Downloads {
		d := newDownload(t, &h, want)
		d.stored = storedCandidates(want, pool)
		mustConverge(t, d)
	}
	if site.requests > 0 {
		t.Errorf("the site got %d requests, want none", site.requests)
	}
}

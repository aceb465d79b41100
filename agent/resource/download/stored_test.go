package download

import (
	"crypto/sha512"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestLockedDownloadsComeFromTheServers(t *testing.T) {
	h, _, _ := hosttest.New(t)
	store, site := &hosttest.Store{}, newSite(t, nil)
	h.Stored = store
	lock := &agentv1.PackageLock{Id: "1", Downloads: [][]byte{store.Add([]byte("a")), store.Add([]byte("b")), store.Add([]byte("c"))}}
	long := sha512.Sum512([]byte("c"))
	pool := &agentv1.PoolComponent{PackageLock: lock, Downloads: []*agentv1.Download{
		{Path: "/opt/a", Urls: []string{site.URL}, Sha256: sum([]byte("a"))},
		{Path: "/opt/c", Urls: []string{site.URL}, Sha512: long[:]},
	}}
	for _, want := range pool.Downloads {
		d := newDownload(t, &h, want)
		d.stored = storedCandidates(want, pool)
		mustConverge(t, d)
	}
	if site.requests > 0 {
		t.Errorf("the site got %d requests", site.requests)
	}
}

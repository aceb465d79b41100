//go:build machine

package repo_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/repo"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A pool with a package lock installs pinned packages that the Provisionr servers store, so it must work while its repositories are
// down. The source file is written with a key from the servers (store), and the vendor's site gets no request.
func TestLockedRepositoryIsConfiguredWithoutAskingIt(t *testing.T) {
	b, store := newAptMachine(t), &hosttest.Store{}
	b.Stored = store
	vendor := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s was requested", r.URL) }))
	defer vendor.Close()
	pool := &agentv1.PoolComponent{PackageLock: &agentv1.PackageLock{Id: "1"}, Repositories: []*agentv1.Repository{{
		Name: "vendor", Uris: []string{vendor.URL}, Suites: []string{"stable"}, Components: []string{"main"},
		SignedByUrl: vendor.URL + "/key", SignedBySha256: store.Add([]byte(b.archive.Key)),
	}}}
	// Unlist returns a function that checks each resource and applies it if it differs.
	applyDifferences := resource.Unlist(repo.New)
	if _, err := applyDifferences(t.Context(), &desired.State{Pool: pool}, &b.Host); err != nil {
		t.Fatal(err)
	}
	if !conffile.Exists(&b.Host, "/etc/apt/sources.list.d/vendor.sources") {
		t.Error("the source is missing")
	}
}

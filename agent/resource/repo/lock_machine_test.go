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

// With a package lock, the repository's key comes from the Provisionr servers, and the repository gets no request.
func TestLockedRepositoryIsConfiguredWithoutAskingIt(t *testing.T) {
	b, store := newAptMachine(t), &hosttest.Store{}
	b.Stored = store
	vendor := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s was requested", r.URL) }))
	defer vendor.Close()
	pool := &agentv1.PoolComponent{PackageLock: &agentv1.PackageLock{Id: "1"}, Repositories: []*agentv1.Repository{{
		Name: "vendor", Uris: []string{vendor.URL}, Suites: []string{"stable"}, Components: []string{"main"},
		SignedByUrl: vendor.URL + "/key", SignedBySha256: store.Add([]byte(b.archive.Key)),
	}}}
	applyDifferences := resource.Unlist(repo.New)
	if _, err := applyDifferences(t.Context(), &desired.State{Pool: pool}, &b.Host); err != nil {
		t.Fatal(err)
	}
	if !conffile.Exists(&b.Host, "/etc/apt/sources.list.d/vendor.sources") {
		t.Error("the source is missing")
	}
}

package clouds

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/hetznertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/hetzner"
)

// hetznerCloud adapts a fake Hetzner Cloud server to [vendor], the interface through which this package's tests classify API calls,
// inject errors, and look for leaked or duplicate instances.
type hetznerCloud struct{ *hetznertest.Server }

func newHetzner(t *testing.T, seed uint64) vendor {
	return startHetzner(t, hetznertest.Config{Boot: between(rand.New(rand.NewPCG(seed, 0x4e7)), 2*time.Second, 30*time.Second)})
}

func startHetzner(t *testing.T, c hetznertest.Config) hetznerCloud {
	server := hetznertest.New(c)
	t.Cleanup(func() {
		server.Do(func(p *hetznertest.Project) {
			if len(p.Violations) > 0 || p.Refused > 0 {
				t.Errorf("%d calls beyond the limit, and violations of the API: %q", p.Refused, p.Violations)
			}
		})
	})
	return hetznerCloud{server}
}

func (h hetznerCloud) provider(client *http.Client) (provider.Provider, error) {
	return hetzner.New(hetzner.Config{
		ClusterID: reconciletest.ClusterID, HTTP: client.Transport, Getenv: func(string) string { return hetznertest.Token },
		Spec: &provisionrv1.HetznerProvider{Region: hetznertest.Region, Api: &provisionrv1.Endpoint{Url: "http://hetzner.test/v1"}},
	})
}

func (h hetznerCloud) classify(r *http.Request, _ []byte) apiCall {
	collection, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/"), "/")
	q := apiCall{action: r.Method + " " + collection, kind: changeCall}
	switch selector := r.URL.Query().Get("label_selector"); {
	case r.Method == http.MethodGet:
		// The proxy may replay stale responses to list calls. A query for one machine is classified as a read instead, because it
		// corresponds to a lookup by name at the other clouds, which is never stale.
		if q.kind = readCall; selector != "" && !strings.Contains(selector, provider.TagMachine+"=") {
			q.action, q.kind = "list "+collection, listCall
		}
	case strings.Contains(rest, "/"):
		q.action = path.Base(rest)
	case collection == "servers" && r.Method == http.MethodPost:
		q.kind = launchCall
	case collection == "servers":
		q.kind, q.terminates = terminateCall, []string{rest}
	}
	return q
}

func (h hetznerCloud) throttled(apiCall, *rand.Rand) response {
	w := httptest.NewRecorder()
	hetznertest.Throttled(w, 0)
	return response{status: w.Code, header: w.Header(), body: w.Body.Bytes()}
}

func (h hetznerCloud) unavailable(_ apiCall, rng *rand.Rand) response {
	if rng.IntN(3) == 0 {
		return gatewayErrorPage()
	}
	return newResponse(http.StatusServiceUnavailable, "application/json", `{"error":{"code":"unavailable","message":"service unavailable"}}`)
}

func (h hetznerCloud) instances() (all []instance) {
	h.Do(func(p *hetznertest.Project) {
		for id, s := range p.Servers {
			all = append(all, instance{
				id: strconv.FormatInt(id, 10), machine: s.Labels[provider.TagMachine], slot: s.Labels[provider.TagSlot],
				running: s.Status == "running", live: s.Status == "running" || s.Status == "initializing",
			})
		}
	})
	return all
}

func (h hetznerCloud) launchCounts() map[string]int {
	all := map[string]int{}
	h.Do(func(p *hetznertest.Project) {
		for _, request := range p.Created {
			all[(*request.Labels)[provider.TagMachine]]++
		}
	})
	return all
}

func (h hetznerCloud) poolsWithFirewall() map[string]bool {
	all := map[string]bool{}
	h.Do(func(p *hetznertest.Project) {
		for _, f := range p.Firewalls {
			all[f.Labels[provider.TagPool]] = true
		}
	})
	return all
}

func (h hetznerCloud) unattachedResources() (all []string) {
	h.Do(func(p *hetznertest.Project) {
		for _, v := range p.Volumes {
			if v.Server == nil {
				all = append(all, v.Name)
			}
		}
	})
	return all
}

// kill has the guest shut down.
func (h hetznerCloud) kill(t failer, i instance) {
	t.Helper()
	h.Do(func(p *hetznertest.Project) {
		if id, _ := strconv.ParseInt(i.id, 10, 64); p.Servers[id] != nil {
			p.Servers[id].Status = "off"
		} else {
			t.Errorf("cannot kill: there is no %s", i.id)
		}
	})
}

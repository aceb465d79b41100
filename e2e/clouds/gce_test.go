package clouds

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/api/permissions"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/gce"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// google adapts a fake Compute Engine server to [vendor], the interface through which this package's tests classify API calls, inject
// errors, and look for leaked or duplicate instances.
type google struct {
	*gcetest.Server

	mu sync.Mutex
	// machineByInstance maps the instance name in each launch request to Provisionr's machine ID.
	machineByInstance map[string]string
}

// forKeptDisks are the further permissions that kept disks need.
var forKeptDisks = []string{"compute.disks.get", "compute.disks.resize", "compute.disks.use"}

// newGoogle returns a constructor of fake servers, which share one loaded API model. They grant the manual's basic permissions, plus
// more.
func newGoogle(t *testing.T, more ...string) func(*testing.T, uint64) vendor {
	t.Helper()
	model, err := gcetest.LoadModel()
	if err != nil {
		t.Fatal(err)
	}
	basic := permissions.GCE.With().Names()
	return func(t *testing.T, seed uint64) vendor {
		t.Helper()
		rng := rand.New(rand.NewPCG(seed, 0x6ce))
		server, err := gcetest.New(gcetest.Config{
			Model: model, Lag: 3 * time.Second, Pending: between(rng, 0, 2*time.Second), Running: between(rng, time.Second, 15*time.Second),
		})
		if err != nil {
			t.Fatal(err)
		}
		server.SetPermissions(slices.Concat(basic, more))
		t.Cleanup(func() {
			for _, v := range server.Violations() {
				t.Errorf("violation of the API: %s", v)
			}
		})
		return &google{Server: server, machineByInstance: map[string]string{}}
	}
}

func (g *google) provider(client *http.Client) (provider.Provider, error) {
	return gce.New(gce.Config{ClusterID: reconciletest.ClusterID, HTTP: client, Spec: &provisionrv1.GceProvider{
		Project: "test-project", Region: gcetest.Region, Unauthenticated: true, Compute: &provisionrv1.Endpoint{Url: "http://compute.test/compute/v1/"},
	}})
}

func (g *google) classify(r *http.Request, body []byte) apiCall {
	_, path, _ := strings.Cut(r.URL.Path, "/projects/")
	parts := strings.Split(strings.Trim(path, "/"), "/")[1:]
	zone := ""
	switch {
	case len(parts) == 0:
		return apiCall{action: "projects." + strings.ToLower(r.Method), kind: readCall}
	case len(parts) > 2 && (parts[0] == "zones" || parts[0] == "regions"):
		zone, parts = parts[1], parts[2:]
	case len(parts) > 1 && (parts[0] == "global" || parts[0] == "aggregated"):
		parts = parts[1:]
	}
	collection := parts[0]
	q := apiCall{action: collection + "." + strings.ToLower(r.Method), kind: readCall}
	switch {
	case len(parts) > 2:
		q.action = collection + "." + parts[2]
	case collection == "operations":
	case r.Method == http.MethodGet && len(parts) == 1:
		q.action = collection + ".list"
		if collection == "instances" || collection == "disks" || collection == "firewalls" {
			q.kind = listCall
		}
	case r.Method == http.MethodPost && collection == "instances":
		q.action, q.kind = "instances.insert", launchCall
		var wanted struct {
			Name   string
			Labels map[string]string
		}
		if json.Unmarshal(body, &wanted) == nil {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.machineByInstance[wanted.Name] = wanted.Labels["provisionr-machine"]
		}
	case r.Method == http.MethodDelete && collection == "instances":
		q.kind, q.terminates = terminateCall, []string{zone + "/" + parts[1]}
	case r.Method != http.MethodGet:
		q.kind = changeCall
	}
	return q
}

// gceError returns an error response as described at https://cloud.google.com/compute/docs/troubleshooting/api-errors.
func gceError(status int, reason, message string) response {
	return newResponse(status, "application/json; charset=UTF-8", fmt.Sprintf(
		`{"error":{"code":%d,"message":%q,"errors":[{"domain":"usageLimits","reason":%q,"message":%q}]}}`, status, message, reason, message))
}

func (g *google) throttled(_ apiCall, rng *rand.Rand) response {
	a := gceError([]int{http.StatusForbidden, http.StatusTooManyRequests}[rng.IntN(2)], "rateLimitExceeded", "Rate Limit Exceeded")
	if rng.IntN(2) == 0 {
		a.header.Set("Retry-After", fmt.Sprint(1+rng.IntN(20)))
	}
	return a
}

func (g *google) unavailable(_ apiCall, rng *rand.Rand) response {
	if rng.IntN(3) == 0 {
		return gatewayErrorPage()
	}
	return gceError(http.StatusServiceUnavailable, "backendError", "Backend Error")
}

func lastSegment(link string) string { return link[strings.LastIndex(link, "/")+1:] }

func (g *google) instances() []instance {
	var all []instance
	for _, i := range g.Instances() {
		x := instance{id: lastSegment(i.Zone) + "/" + i.Name, machine: i.Labels["provisionr-machine"], slot: i.Labels["provisionr-slot"]}
		x.running = i.Status == "RUNNING"
		x.live = x.running || i.Status == "PROVISIONING" || i.Status == "STAGING"
		all = append(all, x)
	}
	return all
}

func (g *google) launchCounts() map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := map[string]int{}
	for name, machine := range g.machineByInstance {
		all[machine] += len(g.Requested(name))
	}
	return all
}

func (g *google) poolsWithFirewall() map[string]bool {
	all := map[string]bool{}
	for _, f := range g.Firewalls() {
		for _, tag := range f.TargetTags {
			if pool, ok := strings.CutPrefix(tag, "provisionr-"+reconciletest.ClusterID+"-"); ok {
				all[pool] = true
			}
		}
	}
	return all
}

func (g *google) unattachedResources() []string {
	exists := map[string]bool{}
	for _, i := range g.Instances() {
		exists[i.SelfLink] = true
	}
	var all []string
	for _, d := range g.Disks() {
		if len(d.Users) == 0 || !exists[d.Users[0]] {
			all = append(all, d.Name)
		}
	}
	return all
}

// kill has the guest shut down, which stops the instance.
func (g *google) kill(t failer, i instance) {
	t.Helper()
	if !g.Change(lastSegment(i.id), func(i *compute.Instance) { i.Status = "TERMINATED" }) {
		t.Errorf("cannot kill: there is no %s", i.id)
	}
}

// A kept disk passes from a machine to its replacement, and so restricts the replacement's machine type. Here the preferred type is
// sold out at first, so the disk is created as a Hyperdisk for the fallback type. The preferred type cannot attach a Hyperdisk, so the
// replacement must use the fallback too, even though capacity has returned.
func TestKeptDiskAfterAFallback(t *testing.T) {
	const first, fallback = "e2-standard-2", "n4-standard-80"
	const soldOut = gcetest.Region + "-a/" + first
	withCluster(t, 1, newGoogle(t, forKeptDisks...), faultConfig{}, &runStats{}, func(l *testCluster) {
		g := l.vendor.(*google)
		apply := func(types ...string) {
			l.Apply(&provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{
				ApiVersion: "provisionr/v1", Kind: "Pool", Metadata: &provisionrv1.Metadata{Name: pool}, Spec: &provisionrv1.PoolSpec{
					Size: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Provider: "cloud",
					Placement: &provisionrv1.Placement{Zones: []string{gcetest.Region + "-a"}},
					Hardware:  &provisionrv1.Hardware{Types: types, Disks: []*provisionrv1.Disk{{SizeGib: 10, Keep: true}}},
					Safety:    &provisionrv1.Safety{WhenStopped: "replace"},
				},
			}}})
		}
		g.SetCapacity(soldOut, 0)
		apply(first, fallback)
		l.Until("the machine is ready", l.Ready(pool, 1))
		old := g.Instances()[0]
		g.SetCapacity(soldOut, -1)
		time.Sleep(6 * time.Minute) // until the stock-out is forgotten
		g.kill(l.t, g.instances()[0])
		l.Until("its replacement is ready", func(s *state.Snapshot) bool {
			return s.Slot(pool+"-1").GetHolder() != old.Labels[provider.TagMachine] && l.Ready(pool, 1)(s)
		})
		if replacement := g.Instances()[0]; lastSegment(replacement.MachineType) != fallback || replacement.Disks[1].Source != old.Disks[1].Source {
			l.t.Errorf("%s is a %s with disk %s, want a %s with %s", replacement.Name, replacement.MachineType, replacement.Disks[1].Source, fallback,
				old.Disks[1].Source)
		}
		// Without the fallback type, no allowed type can attach the disk.
		apply(first)
		l.Until("the pool says what it waits for", func(s *state.Snapshot) bool {
			message := poolview.Of(s, s.Pool(pool)).Status().GetMessage()
			return strings.Contains(message, "has the type hyperdisk-balanced, which machines of type "+first+" cannot attach")
		})
	})
}

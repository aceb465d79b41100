package openstack

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// fakeOctavia imitates the member API of Octavia, OpenStack's load balancer service. Only the pool "web" has members. Each change takes
// a second, during which the load balancer rejects other changes.
type fakeOctavia struct {
	*fakeCloud
	monitor   string
	forbidden bool
	members   []*octaviaMember
	// health has the monitor's results by the member's name.
	health    map[string]string
	busyUntil time.Time
}

type octaviaMember struct {
	ID           string `json:"id"`
	Name         string `json:"name"`
	Address      string `json:"address"`
	Port         int    `json:"protocol_port"`
	Subnet       string `json:"subnet_id"`
	Weight       int    `json:"weight"`
	Provisioning string `json:"provisioning_status"`
	Operating    string `json:"operating_status"`
}

func newFakeOctavia(monitor string) *fakeOctavia {
	o := &fakeOctavia{fakeCloud: newFakeCloud(), monitor: monitor, health: map[string]string{}}
	const pools, members = "/balancer/v2.0/lbaas/pools", "/balancer/v2.0/lbaas/pools/pool-1/members"
	o.On("GET /balancer/{$}", 200, func(*http.Request, object) any {
		return object{"versions": []object{{"id": "v2.0", "status": "SUPPORTED"}, {"id": "v2.27", "status": "CURRENT"}}}
	})
	o.handle("GET "+pools, o.listPools)
	o.handle("GET "+members, func(*http.Request) (int, any) { return 200, object{"members": o.members} })
	o.handle("POST "+members, o.createMember)
	o.handle("PUT "+members+"/{id}", o.changeMember)
	o.handle("DELETE "+members+"/{id}", o.changeMember)
	return o
}

func (o *fakeOctavia) handle(pattern string, answer func(*http.Request) (int, any)) {
	o.Mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var status int
		var body any
		switch idle := o.finishChange(); {
		case o.forbidden:
			status, body = 403, "Policy does not allow this request to be performed."
		case !idle && r.Method != http.MethodGet:
			status, body = 409, "Load Balancer lb-1 is immutable and cannot be updated."
		default:
			status, body = answer(r)
		}
		if status >= 400 {
			body = object{"faultcode": "Client", "faultstring": body, "debuginfo": nil}
		} else if r.Method != http.MethodGet {
			o.busyUntil = time.Now().Add(time.Second)
		}
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // fails for a 204, which has no body
	})
}

// finishChange completes the pending change if its time has passed, and reports whether the load balancer is idle.
func (o *fakeOctavia) finishChange() bool {
	if time.Now().Before(o.busyUntil) {
		return false
	}
	o.members = slices.DeleteFunc(o.members, func(m *octaviaMember) bool { return m.Provisioning == "PENDING_DELETE" })
	for _, m := range o.members {
		m.Provisioning, m.Operating = "ACTIVE", cmp.Or(o.health[m.Name], "NO_MONITOR")
	}
	return true
}

func (o *fakeOctavia) listPools(r *http.Request) (int, any) {
	all := []object{
		{"id": "pool-1", "name": "web", "project_id": "p", "healthmonitor_id": o.monitor},
		{"id": "pool-2", "name": "web", "project_id": "other"},
		{"id": "pool-3", "name": "twin", "project_id": "p"}, {"id": "pool-4", "name": "twin", "project_id": "p"},
	}
	for key, values := range r.URL.Query() {
		all = slices.DeleteFunc(all, func(pool object) bool { return pool[key] != values[0] })
	}
	return 200, object{"pools": all}
}

// readMember decodes the member in a request body, and rejects unknown fields.
func readMember(r *http.Request, into any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	return d.Decode(&struct{ Member any }{into})
}

func (o *fakeOctavia) createMember(r *http.Request) (int, any) {
	m := &octaviaMember{ID: o.NewID("member"), Weight: 1, Provisioning: "PENDING_CREATE", Operating: "OFFLINE"}
	switch err := readMember(r, m); {
	case err != nil || m.Address == "" || m.Port == 0:
		return 400, "Invalid input."
	case m.Subnet != "sub":
		return 404, "Subnet not found."
	case slices.ContainsFunc(o.members, func(other *octaviaMember) bool { return other.Address == m.Address && other.Port == m.Port }):
		return 409, "Another member on this pool is already using ip " + m.Address
	}
	o.members = append(o.members, m)
	return 201, object{"member": m}
}

func (o *fakeOctavia) changeMember(r *http.Request) (int, any) {
	i := slices.IndexFunc(o.members, func(m *octaviaMember) bool { return m.ID == r.PathValue("id") })
	if i < 0 {
		return 404, "Member not found."
	}
	m := o.members[i]
	if r.Method == http.MethodDelete {
		m.Provisioning = "PENDING_DELETE"
		return 204, nil
	}
	if readMember(r, &struct{ Weight *int }{&m.Weight}) != nil {
		return 400, "Invalid input."
	}
	m.Provisioning = "PENDING_UPDATE"
	return 200, object{"member": m}
}

func (o *fakeOctavia) countServing() (n int) {
	o.finishChange()
	for _, m := range o.members {
		if m.Weight > 0 && m.Port == 8080 && m.Provisioning == "ACTIVE" {
			n++
		}
	}
	return n
}

func (o *fakeOctavia) runConformance(t *testing.T, name string, check func(*provisionrv1.BalancerTarget, bool)) {
	providertest.RunBalancer(t, providertest.Config{New: o.provider}, providertest.Balancer{
		Group: &provisionrv1.LoadBalancer{Name: name, Port: 8080}, Serving: o.countServing, Check: check, StaysToDrain: true,
		Unusable: map[string]*provisionrv1.LoadBalancer{"set port": {Name: "web"}, "give its id": {Name: "twin", Port: 80}},
	})
}

func TestBalancerConformance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOctavia("monitor-1")
		o.runConformance(t, "web", func(m *provisionrv1.BalancerTarget, healthy bool) {
			o.health[memberName(m)] = map[bool]string{true: "ONLINE", false: "ERROR"}[healthy]
		})
	})
}

func TestBalancerByIDWithoutMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { newFakeOctavia("").runConformance(t, "pool-1", nil) })
}

func TestBalancerNamesMissingRole(t *testing.T) {
	o := newFakeOctavia("")
	o.forbidden = true
	_, err := provider.BalancerOf(o.provider(t, "c1")).Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web", Port: 80}, nil)
	const want = "pool web: Policy does not allow this request to be performed (403); give the user the role load-balancer_member"
	if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestUnreachableBalancerIsNotGone(t *testing.T) {
	p := newFakeCloud().provider(t, "c1") // Its catalogue names an Octavia that answers 404.
	_, err := provider.BalancerOf(p).Targets(t.Context(), &provisionrv1.LoadBalancer{Name: "web", Port: 80}, nil)
	if err == nil || provider.KindOf(err) == provider.NotFound {
		t.Errorf("got %v, want an error other than NotFound", err)
	}
}

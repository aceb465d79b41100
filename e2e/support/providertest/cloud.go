package providertest

import (
	"strings"
	"sync"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// Cloud is a simulated, in-memory cloud account, which can contain the machines of any number of clusters.
type Cloud = sim.Cloud

// Instance is a machine of a Cloud.
type Instance = sim.Instance

// SimControls returns the controls of a simulated cloud, which has no credentials. It takes over the cloud's SetFault hook.
func SimControls(c *Cloud) Controls {
	f := &faults{}
	c.SetFault(f.check)
	return Controls{
		Capacity: func(t *testing.T, more int) {
			c.SetCapacity("", "", len(c.Instances())+more)
			t.Cleanup(func() { c.SetCapacity("", "", -1) })
		},
		Quota: func(t *testing.T, more int) {
			c.SetQuota(len(c.Instances()) + more)
			t.Cleanup(func() { c.SetQuota(-1) })
		},
		Throttle: func(_ *testing.T, calls int, after time.Duration) { c.Throttle(calls, after) },
		LoseResponse: func(_ *testing.T, op Op) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.lose = "lost-" + string(op)
		},
		Fail: func(_ *testing.T, skip, calls int) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.skip, f.fail = skip, calls
		},
		Watch: func(_ *testing.T, watch func()) func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.watch = watch
			return func() {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.watch = nil
			}
		},
		Calls:   func() uint64 { return c.Calls("") },
		Limited: limitedCalls,
		Fill: func(_ *testing.T, cluster string, n int) ([]string, func()) {
			ids := make([]string, n)
			requests := make([]*provisionrv1.LaunchRequest, n)
			for k := range ids {
				ids[k] = "m-" + random(16)
				requests[k] = &provisionrv1.LaunchRequest{MachineId: ids[k], ClusterId: cluster, Pool: pool}
			}
			c.Add(cluster, requests...)
			return ids, func() { c.Remove(cluster, ids...) }
		},
		PowerOff:  func(_ *testing.T, _, machineID string) { c.PowerOff(machineID) },
		Stored:    func() int { return len(c.Images()) },
		Duplicate: func(_ *testing.T, cluster, machineID string) { c.Duplicate(cluster, machineID) },
		Leftover:  func(_ *testing.T, cluster, machineID string) { c.Leave(cluster, machineID) },
		Sent: func(t *testing.T, machineID string) *provisionrv1.Choice {
			for _, i := range c.Instances() {
				if i.MachineID == machineID {
					return i.Request.GetChoice()
				}
			}
			t.Fatalf("the cloud has no machine %s", machineID)
			return nil
		},
		Restarts: func(machineID string) (n int) {
			for _, i := range c.Instances() {
				if i.MachineID == machineID {
					n += i.Restarts
				}
			}
			return n
		},
		Rules: func(_ *testing.T, cluster, pool string) ([]provider.FirewallRule, bool) {
			return c.Rules(cluster, pool)
		},
		AddRule: func(_ *testing.T, cluster, pool string, rule provider.FirewallRule) {
			c.AddRule(cluster, pool, rule)
		},
	}
}

// faults contains the faults injected through the controls.
type faults struct {
	mu         sync.Mutex
	lose       string
	skip, fail int
	watch      func()
}

// check is the cloud's fault hook. The cloud calls it with an operation's name before the operation, and with "lost-" and the name
// after a change has taken effect.
func (f *faults) check(op, _ string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case op == f.lose:
		f.lose = ""
		return provider.Errorf(provider.Unknown, "the response to %s was lost", op)
	case strings.HasPrefix(op, "lost-"):
		return nil
	}
	if f.watch != nil {
		f.watch()
	}
	switch {
	case f.fail == 0:
		return nil
	case f.skip > 0:
		f.skip--
		return nil
	}
	f.fail--
	return provider.Errorf(provider.Unknown, "500 Internal Server Error from %s", op)
}

// SimTypos returns misspelt settings that a simulated cloud must reject, each with the correction that it must suggest.
func SimTypos() []Typo {
	return []Typo{
		{"an image", func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Name: "debain-12-amd64"} }, "debian-12-amd64"},
		{"a zone", func(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{Zones: []string{"sim-"}} }, "sim-a"},
		{"a network", func(w *provisionrv1.Wish) { w.Network.Spec.Id = "defualt" }, "default"},
	}
}

package providertest_test

import (
	"context"
	"flag"
	"iter"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
)

// defect selects the bug that TestDefective's provider has. It has none by default.
var defect = flag.String("defect", "", "what TestDefective's provider does wrong")

// defects maps each bug that can be injected into a provider to the case of the suite that must detect it.
func defects() map[string]providertest.Case {
	return map[string]providertest.Case{
		"terminating what is absent fails":             providertest.AbsentIsSuccess,
		"a cancelled list looks complete":              providertest.Cancelled,
		"a cancelled launch returns NoCapacity":        providertest.Cancelled,
		"too much user-data is cut":                    providertest.UserDataLimit,
		"a network changes with each call":             providertest.Network,
		"a second launch makes a second machine":       providertest.Life,
		"all clusters are listed":                      providertest.TagIsolation,
		"a late launch recreates a terminated machine": providertest.LateLaunch,
		"prune keeps nothing":                          providertest.PruneKeeps,
		"a smaller type is launched":                   providertest.SendsChoice,
		"a lost response is taken for a refusal":       providertest.LostLaunch,
		"NoCapacity is reported as Unknown":            providertest.PartialBatch,
		"a rejected launch leaves a disk":              providertest.PartialBatch,
		"QuotaExceeded is reported as NoCapacity":      providertest.QuotaTyped,
		"a throttled call has no retry delay":          providertest.Throttling,
		"a list ends with its first page":              providertest.Pagination,
		"a list that breaks looks complete":            providertest.BrokenList,
		"leftovers are not listed":                     providertest.OrphanSweep,
		"the rate limiter is bypassed":                 providertest.NoCallUnlimited,
		"a misspelt type gets no suggestion":           providertest.ResolveType,
		"spot comes last":                              providertest.ResolveSpot,
		"Resolve ignores the quota":                    providertest.ResolveQuota,
		"rules are never deleted":                      providertest.FirewallConverges,
		"PlanFirewall applies the changes":             providertest.FirewallPlan,
		"nothing is planned":                           providertest.FirewallPlan,
		"groups are never deleted":                     providertest.FirewallConverges,
		"a group in use is said to be deleted":         providertest.FirewallDelete,
		"kept disks end with their machine":            providertest.KeptDisk,
		"Held is reported as NoCapacity":               providertest.HeldDisk,
		"the disk set is ignored":                      providertest.DiskSets,
		"GrowKeptDisk does nothing":                    providertest.GrownDisk,
	}
}

// TestDefective runs the suite against a provider with the bug that -defect names.
func TestDefective(t *testing.T) {
	providertest.RunVirtual(t, func(*testing.T) providertest.Config {
		cloud := &providertest.Cloud{}
		cloud.Capabilities.ListPage = 100
		var mu sync.Mutex
		c := simConfig(cloud)
		c.Timeout = 2 * time.Second
		c.New = func(_ *testing.T, cluster string) provider.Provider {
			p := defective{cloud.Provider(cluster), cloud, cluster, *defect, &mu}
			if p.has("the rate limiter is bypassed") {
				return unlimited{p, p, p}
			}
			return p
		}
		return c
	})
}

// TestSuiteFindsDefects tests the conformance suite itself: for each bug, the matching case must fail. Each case runs in a subprocess,
// so that its failure does not fail this test.
func TestSuiteFindsDefects(t *testing.T) {
	for what, wanted := range defects() {
		out, err := exec.Command(os.Args[0], "-test.run=^TestDefective$/^"+string(wanted)+"$", "-defect="+what).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "--- FAIL: TestDefective/"+string(wanted)+" ") {
			t.Errorf("%s: %s did not find it: %v\n%s", what, wanted, err, out)
		}
	}
}

// defective is a provider with one defect.
type defective struct {
	*sim.Provider
	cloud           *sim.Cloud
	cluster, defect string
	mu              *sync.Mutex
}

func (p defective) has(what string) bool { return p.defect == what }

// unlimited hides the limiter.
type unlimited struct {
	provider.Provider
	provider.FirewallGroups
	provider.Imager
}

func (p defective) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	from := p.Provider
	if p.has("all clusters are listed") {
		from = p.cloud.Provider(strings.TrimSuffix(p.cluster, "x"))
	}
	return func(yield func(provider.Instance, error) bool) {
		n := 0
		for i, err := range from.List(ctx) {
			ignoresFailure := p.has("a list that breaks looks complete") && ctx.Err() == nil
			hidesError := ignoresFailure || p.has("a cancelled list looks complete")
			switch n++; {
			case err != nil && hidesError, p.has("a list ends with its first page") && n > 100:
				return
			case p.has("leftovers are not listed") && i.State == provider.Stopped:
				continue
			}
			if !yield(i, err) {
				return
			}
		}
	}
}

func (p defective) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	id := r.Request.GetMachineId()
	switch {
	case p.has("too much user-data is cut"):
		r.UserData = r.UserData[:min(len(r.UserData), 10)]
	case p.has("a smaller type is launched") && r.Request.GetChoice().GetType() != "":
		r.Request = proto.CloneOf(r.Request)
		r.Request.Choice.Type = "a1.small"
	case p.has("the disk set is ignored"):
		r.Request = proto.CloneOf(r.Request)
		r.Request.DiskSet = 0
	case p.has("a second launch makes a second machine"):
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.cloud.Launched(id) > 0 {
			p.cloud.Duplicate(p.cluster, id)
		}
	}
	i, err := p.Provider.Launch(ctx, r)
	kind := provider.KindOf(err)
	withKind := func(kind provider.ErrorKind) (provider.Instance, error) { return i, provider.Errorf(kind, "%w", err) }
	switch {
	case p.has("a late launch recreates a terminated machine") && err != nil && strings.Contains(err.Error(), "was terminated"):
		p.cloud.Add(p.cluster, r.Request)
		return provider.Instance{MachineID: id, ProviderID: "i-again", State: provider.Running}, nil
	case p.has("a cancelled launch returns NoCapacity") && ctx.Err() != nil,
		p.has("a lost response is taken for a refusal") && kind == provider.Unknown && ctx.Err() == nil,
		p.has("QuotaExceeded is reported as NoCapacity") && kind == provider.QuotaExceeded,
		p.has("Held is reported as NoCapacity") && kind == provider.Held:
		return withKind(provider.NoCapacity)
	case p.has("NoCapacity is reported as Unknown") && kind == provider.NoCapacity:
		return withKind(provider.Unknown)
	case p.has("a rejected launch leaves a disk") && kind == provider.NoCapacity:
		p.cloud.Leave(p.cluster, id)
	case p.has("a throttled call has no retry delay") && kind == provider.RateLimited:
		return withKind(provider.RateLimited)
	}
	return i, err
}

func (p defective) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	if p.has("GrowKeptDisk does nothing") {
		gib = 0
	}
	return p.Provider.GrowKeptDisk(ctx, id, gib)
}

func (p defective) Terminate(ctx context.Context, machineID, providerID string) error {
	if p.has("terminating what is absent fails") && p.cloud.Launched(machineID) == 0 {
		return provider.Errorf(provider.NotFound, "no machine %s", machineID)
	}
	err := p.Provider.Terminate(ctx, machineID, providerID)
	if p.has("kept disks end with their machine") {
		disks, _ := p.KeptDisks(ctx, "")
		for _, d := range disks {
			_ = p.DeleteKeptDisk(ctx, d.GetId())
		}
	}
	return err
}

func (p defective) Prune(ctx context.Context, machineID, keep string) error {
	if p.has("prune keeps nothing") {
		p.cloud.Remove(p.cluster, machineID)
		return nil
	}
	return p.Provider.Prune(ctx, machineID, keep)
}

func (p defective) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	spec, err := p.Provider.EnsureNetwork(ctx, n)
	if p.has("a network changes with each call") && err == nil {
		spec.DnsServers = append(spec.DnsServers, "10.0.0.1")
	}
	return spec, err
}

func (p defective) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if p.has("Resolve ignores the quota") {
		w = proto.CloneOf(w)
		w.Count = 0
	}
	offer, err := p.Provider.Resolve(ctx, w)
	switch {
	case err != nil && p.has("a misspelt type gets no suggestion"):
		return nil, provider.Errorf(provider.Invalid, "no such thing")
	case err == nil && p.has("spot comes last") && w.GetSpot().GetFallback():
		n := len(offer.Choices) / 2
		offer.Choices = append(offer.Choices[n:], offer.Choices[:n]...)
	}
	return offer, err
}

func (p defective) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	if p.has("rules are never deleted") {
		present, _ := p.cloud.Rules(p.cluster, f.Pool)
		f.Rules = append(present, f.Rules...)
	}
	return p.Provider.EnsureFirewall(ctx, f)
}

func (p defective) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	plan, err := p.Provider.PlanFirewall(ctx, f)
	switch {
	case p.has("nothing is planned"):
		return provider.FirewallPlan{}, err
	case p.has("PlanFirewall applies the changes") && err == nil:
		return plan, p.EnsureFirewall(ctx, f)
	}
	return plan, err
}

func (p defective) DeleteFirewall(ctx context.Context, pool string) error {
	switch {
	case p.has("groups are never deleted"):
		return nil
	case p.has("a group in use is said to be deleted"):
		// The error of the group in use is swallowed.
		_ = p.Provider.DeleteFirewall(ctx, pool)
		return nil
	}
	return p.Provider.DeleteFirewall(ctx, pool)
}

package differences

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/machine/pkgsum"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// fleet is the pool web with fake agents. An agent that has no version list never responds.
type fleet struct {
	finder   *Finder
	pool     *provisionrv1.Pool
	machines []*provisionrv1.Machine
	lists    map[string]list
	proofs   []*provisionrv1.Proof
	asked    atomic.Int32
}

func newFleet(lists ...list) *fleet {
	f := &fleet{lists: map[string]list{}, pool: &provisionrv1.Pool{
		Metadata: &provisionrv1.Metadata{Name: "web"}, Spec: &provisionrv1.PoolSpec{Packages: []*provisionrv1.Package{{Name: "shop"}}},
	}}
	f.finder = NewFinder(f)
	for i, versions := range lists {
		name := fmt.Sprint("web-", i+1)
		f.lists[name] = versions
		f.machines = append(f.machines, &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.MachineSpec{Pool: "web", Slot: name, Provider: "east"},
			Status: &provisionrv1.MachineStatus{
				Phase: provisionrv1.Phase_PHASE_READY,
				Facts: &provisionrv1.Facts{Architecture: "amd64", Kernel: "6.1.0-9-amd64", PackagesDigest: pkgsum.Of(versions)},
			},
		})
	}
	return f
}

func (f *fleet) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	f.asked.Add(1)
	if f.lists[id] == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if ask.GetTakeSurvey() != nil {
		return &agentv1.Answer{Kind: &agentv1.Answer_Survey{Survey: &agentv1.Survey{Items: f.lists[id]}}}, nil
	}
	return &agentv1.Answer{Kind: &agentv1.Answer_Versions{Versions: &agentv1.VersionList{Versions: f.lists[id]}}}, nil
}

// expect checks that the differences contain a text, or that there are none if it is empty.
func (f *fleet) expect(t *testing.T, want string) {
	t.Helper()
	tx, got := state.New().Begin(), ""
	for _, m := range f.machines {
		tx.Put(m)
	}
	for _, p := range f.proofs {
		tx.Put(p)
	}
	for _, d := range f.finder.In(t.Context(), &tx.Snapshot, f.pool) {
		got += fmt.Sprintf("%s|%s|%s|expected=%t", d.Summary, strings.Join(d.Details, "|"), d.Command, d.Expected)
	}
	if unexpected := want == "" && got != ""; unexpected || !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOneMachineForEachDigestIsAskedOnce(t *testing.T) {
	a, b := list{"shop": "9", "lib": "2", "libc": "1"}, list{"shop": "10", "lib": "2~rc1", "libc": "1"}
	f := newFleet(a, a, a, b)
	f.expect(t, "differ in 2 packages|shop: 10 on web-4, 9 on web-[1-3]|lib: 2 on web-[1-3], 2~rc1 on web-4|")
	f.expect(t, "run level-packages -p pool=web -p packages=shop=10,lib=2|")
	if n := f.asked.Load(); n != 2 {
		t.Errorf("%d agents were queried, want 2", n)
	}
}

func TestNoAgentIsQueriedIfMachinesAreEqualOrNotComparable(t *testing.T) {
	for name, change := range map[string]func(*fleet){
		"equal":        func(f *fleet) { f.machines[0].Status = f.machines[1].Status },
		"rollout":      func(f *fleet) { f.pool.Status = &provisionrv1.PoolStatus{Behind: 1} },
		"turn":         func(f *fleet) { f.machines[0].Status.Turn = &provisionrv1.Turn{} },
		"new machine":  func(f *fleet) { f.machines[0].Status.Phase = provisionrv1.Phase_PHASE_CONVERGING },
		"older agent":  func(f *fleet) { f.machines[0].Status.Facts.PackagesDigest = "" },
		"architecture": func(f *fleet) { f.machines[0].Status.Facts.Architecture = "arm64" },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(list{"shop": "1"}, list{"shop": "2"})
			change(f)
			f.expect(t, "")
			if f.asked.Load() > 0 {
				t.Error("an agent was queried, want none")
			}
		})
	}
}

func TestAlternativeDependenciesAreNoDifference(t *testing.T) {
	newFleet(list{"shop": "1", "mawk": "1"}, list{"shop": "1", "gawk": "5"}).expect(t, "")
}

// If an agent's list is malformed, missing or does not match its digest, the difference is still reported, with unknown versions. The
// query is repeated only after retryAfter.
func TestUnusableAnswersHideNoDifference(t *testing.T) {
	const unknown = "differ in their packages|the versions on web-2 are not known"
	newFleet(list{"shop": "1"}, list{"shop": "2,other=3"}).expect(t, unknown)
	for _, answer := range []list{nil, {"shop": "1"}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(list{"shop": "1"}, list{"shop": "2"})
			f.lists["web-2"] = answer
			f.expect(t, unknown)
			f.lists["web-2"] = list{"shop": "2"}
			f.expect(t, unknown)
			time.Sleep(retryAfter)
			f.expect(t, "shop: 1 on web-1, 2 on web-2")
		})
	}
}

// web-1 runs 6.1.0-9-amd64 at east. Another kernel on web-2 is expected if its provider or flavour differs.
func TestKernels(t *testing.T) {
	for _, c := range []struct{ provider, kernel, want string }{
		{"west", "6.1.0-9-amd64", ""},
		{"east", "6.1.0-10-amd64", "run level-kernels -p pool=web|expected=false"},
		{"east", "6.1.0-9-cloud-amd64", "expected=true"},
		{"west", "6.1.0-10-amd64", "provider east: 6.1.0-9-amd64 on web-1|provider west: 6.1.0-10-amd64 on web-2||expected=true"},
	} {
		f := newFleet(nil, nil)
		f.machines[1].Spec.Provider, f.machines[1].Status.Facts.Kernel = c.provider, c.kernel
		f.expect(t, c.want)
	}
}

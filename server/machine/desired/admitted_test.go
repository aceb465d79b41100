package desired

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// put writes rows directly to the store, bypassing the state machine's validation.
func (l *testCluster) put(t *testing.T, rows ...any) {
	t.Helper()
	tx := l.store.Begin()
	for _, row := range rows {
		tx.Put(row)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	l.store.Publish()
}

// newMove returns a cluster with a pool "web", all its machines, and a second network "far" that the pool could move to.
func newMove(t *testing.T, size uint32, spec string) *testCluster {
	l := newTestCluster(t)
	spec = fmt.Sprintf(`size: %d os { distribution: "debian" release: "12" } %s`, size, spec)
	l.apply(t, poolObject("web", parse(t, spec, &provisionrv1.PoolSpec{})))
	for i := range size {
		l.launch(t, "web", i+1)
	}
	l.put(t, &provisionrv1.Network{Metadata: named("far"), Spec: &provisionrv1.NetworkSpec{Cidr: "10.99.0.0/24", Provider: "local"}})
	return l
}

// secondMachine returns an additional machine for slot web-INDEX, next to the slot's current machine (its holder).
func secondMachine(t *testing.T, index int, network, status string) *provisionrv1.Machine {
	return parse(t, fmt.Sprintf(`metadata { name: "m-other-%d" } spec { pool: "web" slot: "web-%[1]d" index: %[1]d provider: "local" network: %q }
		status { address: "10.99.0.%[1]d" %[3]s }`, index, network, status), &provisionrv1.Machine{})
}

// While a machine is being replaced, its slot has two machines. Peers' firewalls always allow the current one (the holder). They also
// allow the second if it is in another network, or if it is draining and the pool sets must_drain. They never allow a machine that is
// gone, failed or quarantined.
func TestWhoIsAdmittedBesideTheHolder(t *testing.T) {
	for _, c := range []struct {
		name, spec, network, status string
		admitted                    bool
	}{
		{"a replacement elsewhere", "", "far", "phase: PHASE_BOOTING", true},
		{"an earlier holder elsewhere", "", "far", "phase: PHASE_TERMINATING", true},
		{"one that is gone", "", "far", "phase: PHASE_GONE", false},
		{"one that has failed", "", "far", "phase: PHASE_FAILED", false},
		{"a clone", "", "far", `phase: PHASE_CONVERGING quarantined: "cloned"`, false},
		{"a replacement in the same place", "rollout { must_drain: true }", "local", "phase: PHASE_CONVERGING", false},
		{"one that drains in the same place", "", "local", "phase: PHASE_DRAINING", false},
		{"one that must drain", "rollout { must_drain: true }", "local", "phase: PHASE_DRAINING", true},
	} {
		l := newMove(t, 2, c.spec)
		l.put(t, secondMachine(t, 1, c.network, c.status))
		member := decode(t, compiled(t, l, "m-web-2"), "members/web/0", &agentv1.MemberChunk{}).Members[0]
		if got := slices.Equal(member.OtherAddresses, []string{"10.99.0.1"}); got != c.admitted || member.Address != "10.88.0.2" {
			t.Errorf("%s: the member is %v, want admitted %t", c.name, member, c.admitted)
		}
	}
}

// A pool must drain from the moment when it has a draining workflow, so the cached member lists must follow the workflows.
func TestDrainingWorkflowAdmitsTheDrainingMachine(t *testing.T) {
	l := newMove(t, 2, "")
	l.put(t, secondMachine(t, 1, "local", "phase: PHASE_DRAINING"))
	var kept Compiler
	admitted := func() []string {
		c, err := kept.Compile(l.store.Read(), "m-web-2")
		if err != nil {
			t.Fatal(err)
		}
		return decode(t, c, "members/web/0", &agentv1.MemberChunk{}).Members[0].OtherAddresses
	}
	before := admitted()
	l.put(t, parse(t, `metadata { name: "leave" } spec { triggers { event: "MachineDraining" pool: "web" } }`, &provisionrv1.Workflow{}))
	if after := admitted(); len(before) != 0 || len(after) != 1 {
		t.Errorf("admitted %v without the workflow and %v with it, want the draining machine only with it", before, after)
	}
}

// The firewall source "network" covers both networks for as long as the pool has machines in both.
func TestNetworkMeansBothWhileAPoolIsInTwo(t *testing.T) {
	l := newMove(t, 1, `firewall { ssh_from: "network" }`)
	var kept Compiler
	for _, step := range []struct {
		status string
		want   []string
	}{{"phase: PHASE_PENDING", []string{"10.88.0.0/24", "10.99.0.0/24"}}, {"phase: PHASE_GONE", []string{"10.88.0.0/24"}}} {
		l.put(t, secondMachine(t, 1, "far", step.status))
		c, err := kept.Compile(l.store.Read(), "m-web-1")
		if err != nil {
			t.Fatal(err)
		}
		got := decode(t, c, "pool", &agentv1.PoolComponent{}).Firewall
		if diff := cmp.Diff(step.want, got.Rules[0].Cidrs); diff != "" || !slices.Equal(got.OtherNetworks, step.want[1:]) {
			t.Errorf("%s: other networks %v, ssh (-want +got):\n%s", step.status, got.OtherNetworks, diff)
		}
	}
}

// In a large pool each machine probes only a few neighbours, so a replacement for web-20 must change only the desired states near it.
// The first replacement, for web-1, is set-up: it adds the network "far" to every firewall.
func TestReplacementReconfiguresOnlyNeighbours(t *testing.T) {
	const size = 40
	l := newMove(t, size, "")
	l.put(t, secondMachine(t, 1, "far", "phase: PHASE_CONVERGING"))
	before := l.store.Read()
	l.put(t, secondMachine(t, 20, "far", "phase: PHASE_CONVERGING"))
	var was, is Compiler
	var changed []int
	for i := 1; i <= size; i++ {
		if id := fmt.Sprint("m-web-", i); was.Hash(before, id) != is.Hash(l.store.Read(), id) {
			changed = append(changed, i)
		}
	}
	if !slices.Contains(changed, 20) || len(changed) > roster.RingPeers+2 {
		t.Errorf("the replacement of web-20 changes the hashes of %v, want those of its holder and neighbours", changed)
	}
}

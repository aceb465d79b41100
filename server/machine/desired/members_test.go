package desired

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A machine's secondary addresses are sent to its peers, but do not change the hash of their desired states.
func TestFurtherAddresses(t *testing.T) {
	l := newTestCluster(t)
	id := l.launch(t, "zk", 1)
	l.launch(t, "zk", 2)
	before := compiled(t, l, id)
	tx := l.store.Begin()
	for _, address := range []string{"2001:db8::5", "fd00::5"} {
		tx.Put(&provisionrv1.AddressClaim{Metadata: named("local/" + address), Network: "local", Address: address, Machine: "m-zk-2"})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	l.store.Publish()
	after := compiled(t, l, id)
	want := parse(t, `pool: "zk" members { name: "zk-1" fqdn: "zk-1.p.internal" index: 1 address: "10.88.0.2" machine_id: "m-zk-1" }
		members { name: "zk-2" fqdn: "zk-2.p.internal" index: 2 address: "10.88.0.3" machine_id: "m-zk-2"
			further_addresses: "2001:db8::5" further_addresses: "fd00::5" }
		members { name: "zk-3" fqdn: "zk-3.p.internal" index: 3 }`, &agentv1.MemberChunk{})
	if diff := cmp.Diff(want, decode(t, after, "members/zk/0", &agentv1.MemberChunk{}), protocmp.Transform()); diff != "" {
		t.Errorf("members (-want +got):\n%s", diff)
	}
	if after.Hash() != before.Hash() || !after.NeedsSending(before) {
		t.Error("the hash of the desired state changes, or nothing is sent")
	}
}

// The component "ready/zk/0" lists the ready members of pool zk. zk-1 is still launching, so only zk-2 appears.
func TestReadyMembers(t *testing.T) {
	l := newTestCluster(t)
	id := l.launch(t, "zk", 1)
	l.do(t, `set_phase { id: %q from: PHASE_LAUNCHING to: PHASE_READY }`, l.launch(t, "zk", 2))
	want := parse(t, `pool: "zk" members { index: 2 }`, &agentv1.MemberChunk{})
	if diff := cmp.Diff(want, decode(t, compiled(t, l, id), "ready/zk/0", &agentv1.MemberChunk{}), protocmp.Transform()); diff != "" {
		t.Errorf("ready (-want +got):\n%s", diff)
	}
}

// Agents answer for a pool's name from its roster. One member's change can therefore change the readiness of the others.
func TestLastResortsAreReadyWhileNoMemberIsInService(t *testing.T) {
	l, c := newTestCluster(t), &Compiler{}
	ids := []string{l.launch(t, "zk", 1), l.launch(t, "zk", 2)}
	for _, id := range ids {
		l.do(t, `set_phase { id: %q from: PHASE_LAUNCHING to: PHASE_READY }`, id)
	}
	const fail, pass = `from: PHASE_READY to: PHASE_DEGRADED last_resort: true`, `from: PHASE_DEGRADED to: PHASE_READY`
	for _, step := range []struct {
		id, change string
		want       [2]bool
	}{{ids[0], fail, [2]bool{false, true}}, {ids[1], fail, [2]bool{true, true}}, {ids[0], pass, [2]bool{true, false}}} {
		l.do(t, `set_phase { id: %q %s }`, step.id, step.change)
		r, err := c.roster(l.store.Read(), "zk")
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]bool{r.Members[0].Ready, r.Members[1].Ready}; got != step.want {
			t.Errorf("after %s %s: got ready %v, want %v", step.id, step.change, got, step.want)
		}
	}
}

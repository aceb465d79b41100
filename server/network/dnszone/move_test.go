package dnszone_test

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/e2e/support/losstest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// lastPublished keeps the zones that were published last.
type lastPublished struct{ zones []*zone.Zone }

func (a *lastPublished) Set(zones []*zone.Zone) error {
	a.zones = zones
	return nil
}

// names returns the A and PTR records of the slots of pool a.
func (a *lastPublished) names() (all []string) {
	for _, z := range a.zones {
		for r := range z.All() {
			if r.Type == zone.TypePTR || r.Type == zone.TypeA && strings.HasPrefix(r.Name, "a-") {
				all = append(all, r.Name+" "+dnszone.Data(r))
			}
		}
	}
	return all
}

func forwardAndReverse(fqdn, address string) []string {
	return []string{fqdn + ". " + address, zone.ReverseName(netip.MustParseAddr(address)) + " " + fqdn + "."}
}

// namesKnownToAgent returns the records that a machine's stub resolver derives from its desired state, in the format of
// [lastPublished.names].
func namesKnownToAgent(t *rapid.T, c *desired.Compiler, s *state.Snapshot, id string) (all []string) {
	compiled, err := c.Compile(s, id)
	if err != nil {
		t.Fatal(err)
	}
	for _, ref := range compiled.Desired().GetComponents() {
		var chunk agentv1.MemberChunk
		if body, _ := compiled.Body(ref.GetHash()); ref.GetName() != "members/a/0" || proto.Unmarshal(body, &chunk) != nil {
			continue
		}
		for _, m := range chunk.Members {
			if m.Address != "" {
				all = append(all, forwardAndReverse(m.Fqdn, m.Address)...)
			}
		}
	}
	return all
}

// nextLifecycleCommand returns a command that advances a machine to its next phase, or sometimes terminates it.
func nextLifecycleCommand(t *rapid.T, s *state.Snapshot, m *provisionrv1.Machine) *raftlogv1.Command {
	id, now, slot := m.GetMetadata().GetName(), m.GetStatus().GetPhase(), s.Slot(m.GetSpec().GetSlot())
	switch {
	case now == provisionrv1.Phase_PHASE_TERMINATING:
		return setPhase(id, provisionrv1.Phase_PHASE_GONE, now)
	case now == provisionrv1.Phase_PHASE_DRAINING, rapid.IntRange(0, 9).Draw(t, "dies") == 9:
		return setPhase(id, provisionrv1.Phase_PHASE_TERMINATING, now)
	case now == provisionrv1.Phase_PHASE_PENDING:
		return launch(id, 1)
	case now == provisionrv1.Phase_PHASE_LAUNCHING:
		c := setPhase(id, provisionrv1.Phase_PHASE_CONVERGING, now)
		if m.GetSpec().GetNetwork() == "cloud" { // It has few addresses, and reuses them at once.
			c.GetSetPhase().Address = fmt.Sprint("10.77.0.", rapid.IntRange(2, 6).Draw(t, "address"))
		}
		return c
	case slot.GetHeir() == id:
		handOver := &raftlogv1.HandOver{Slot: m.GetSpec().GetSlot(), Holder: slot.GetHolder(), Heir: id}
		return &raftlogv1.Command{Kind: &raftlogv1.Command_HandOver{HandOver: handOver}}
	}
	return setPhase(id, provisionrv1.Phase_PHASE_READY, now)
}

// TestNamesDuringMoves moves a pool back and forth between two providers, with the steps of its machines in any order. After each step,
// exactly the slots' current machines have a forward and a reverse name, on the servers and in every machine's replica, and each
// machine's certificate has its name and its own address.
func TestNamesDuringMoves(t *testing.T) {
	moved := 0
	rapid.Check(t, func(t *rapid.T) {
		w, served, compiler := newTestCluster(t), &lastPublished{}, &desired.Compiler{}
		w.mustApply(apply(&provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: &provisionrv1.Provider{
			Metadata: &provisionrv1.Metadata{Name: "cloud"},
			Spec:     &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Sim{Sim: &provisionrv1.SimProvider{}}},
		}}}, networkObject("cloud", &provisionrv1.NetworkSpec{Cidr: "10.77.0.0/24", Provider: "cloud"})))
		p, err := dnszone.NewPublisher(dnszone.PublisherConfig{State: w.store, Answers: served, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		providers := []string{"local", "cloud"}
		for step := range 60 {
			s, index := w.store.Read(), rapid.Uint32Range(1, 2).Draw(t, "slot")
			slot := s.Slot(fmt.Sprint("a-", index))
			live := slices.DeleteFunc(slices.Collect(s.MachinesAt("a", index)), func(m *provisionrv1.Machine) bool {
				return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE
			})
			switch {
			case step%20 == 0:
				w.mustApply(apply(poolObject("a", &provisionrv1.PoolSpec{Size: 2, Provider: providers[step/20%2]})))
			case len(live) == 0 || slot.GetHeir() == "" && rapid.Bool().Draw(t, "replacement"):
				w.apply(createMachine(fmt.Sprint("m-", step), "a", index, s.Pool("a").GetMetadata().GetGeneration(), slot.GetHolder() != ""))
			default:
				if s.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
					w.apply(losstest.Replace(slot.GetHolder()))
				}
				w.apply(nextLifecycleCommand(t, s, pick(t, "machine", live...)))
			}
			before, s := s.Machine(slot.GetHolder()), w.store.Read()
			after := s.Machine(s.Slot(fmt.Sprint("a-", index)).GetHolder())
			if before != nil && after != nil && state.PlaceOf(before) != state.PlaceOf(after) {
				moved++
			}
			if _, err := p.Publish(t.Context(), s); err != nil {
				t.Fatal(err)
			}
			checkNames(t, s, served, compiler)
		}
	})
	if moved < 20 {
		t.Errorf("only %d slots have moved", moved)
	}
}

func checkNames(t *rapid.T, s *state.Snapshot, served *lastPublished, compiler *desired.Compiler) {
	var want []string
	for slot := range s.SlotsOf("a") {
		if m := s.Machine(slot.GetHolder()); m.GetStatus().GetAddress() != "" {
			want = append(want, forwardAndReverse(slot.GetFqdn(), m.GetStatus().GetAddress())...)
		}
	}
	same := func(who string, got []string) {
		if diff := cmp.Diff(want, got, cmpopts.SortSlices(strings.Compare)); diff != "" {
			t.Fatalf("the names of %s (-want +got):\n%s", who, diff)
		}
	}
	same("the servers", served.names())
	for m := range s.MachinesOf("a") {
		address := m.GetStatus().GetAddress()
		if address == "" || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
			continue
		}
		same(m.GetMetadata().GetName(), namesKnownToAgent(t, compiler, s, m.GetMetadata().GetName()))
		names := desired.ServiceNames(s, m, s.PoolOf(m))
		if !slices.Contains(names, address) || !slices.Contains(names, m.GetSpec().GetFqdn()) {
			t.Fatalf("the certificate of %s at %s is for %v", m.GetMetadata().GetName(), address, names)
		}
	}
}

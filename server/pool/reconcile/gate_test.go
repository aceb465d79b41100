package reconcile_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/losstest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// applyWithout applies a change to the pool web with an incomplete approval. Normally the user approves a preview that lists every
// "loss" (a machine or disk that the change destroys or abandons), and the command carries a consent for each. applyWithout removes the
// consents of one kind, as if the preview had missed those losses.
func (m *moveFixture) applyWithout(overlooked loss.Kind, change specChange) {
	pool := proto.CloneOf(m.Read().Pool("web"))
	change(pool.Spec)
	apply := &raftlogv1.ApplyObjects{Objects: []*provisionrv1.Object{state.ObjectOf(pool)}}
	command := losstest.Approved(m.Read(), &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: apply}})
	consents := command.Consents["web"]
	consents.Given = slices.DeleteFunc(consents.Given, func(c *provisionrv1.Consent) bool { return c.Kind == overlooked })
	if err := m.Do(command); err != nil {
		m.t.Fatal(err)
	}
}

// Safeguard: A loss that no plan has named waits, with the command that approves it.
func TestUnforeseenLossWaits(t *testing.T) {
	for name, tc := range map[string]struct {
		overlooked loss.Kind
		change     specChange
		verb, slot string // of the command "provisionr machine VERB SLOT", which gives the missing approval
	}{
		"a shrink":       {loss.Remove, func(s *provisionrv1.PoolSpec) { s.Size = 2 }, "remove", "web-3"},
		"other hardware": {loss.Replace, func(s *provisionrv1.PoolSpec) { s.Hardware.Cpus = 2 }, "replace", "web-1"},
		"a move":         {loss.Replace, func(s *provisionrv1.PoolSpec) { s.Provider = "b" }, "replace", "web-1"},
		"data that stays behind": {
			loss.LeaveDisk, func(s *provisionrv1.PoolSpec) { s.Provider, s.Rollout.MoveData = "b", "drain" }, "replace", "web-1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, withData, nil, func(m *moveFixture) {
				m.applyWithout(tc.overlooked, tc.change)
				time.Sleep(10 * time.Minute)

				if m.events("MachineDraining")+m.events("MachineTerminating")+m.events("RolloutHalted") > 0 || len(m.Instances()) != 3 {
					t.Fatalf("want the same three machines and no halt, got:\n%s", m.Describe())
				}
				waiting := m.Read().MachineNamed(tc.slot)
				want := strings.Join([]string{"provisionr machine", tc.verb, tc.slot}, " ")
				if got := waiting.GetStatus().GetWarnings(); len(got) != 1 || got[0].GetCommand() != want {
					t.Fatalf("%s has the warnings %v, want one with the command %q", tc.slot, got, want)
				}

				id := waiting.GetMetadata().GetName()
				approval := map[string]*raftlogv1.Command{
					"remove":  {Kind: &raftlogv1.Command_RemoveMachine{RemoveMachine: &raftlogv1.RemoveMachine{Id: id}}},
					"replace": {Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: &raftlogv1.ReplaceMachine{Id: id, Reason: "approved"}}},
				}
				if err := m.Do(approval[tc.verb]); err != nil {
					t.Fatal(err)
				}
				m.waitForEvents("MachineGone", 1)
			})
		})
	}
}

// Safeguard: A shrink that is taken back while the machine drains costs no machine.
func TestShrinkCanBeTakenBack(t *testing.T) {
	for name, base := range map[string]specChange{"plain": plain, "quorum": quorum} {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, base, nil, func(m *moveFixture) {
				m.applyAt("a", func(s *provisionrv1.PoolSpec) { s.Size = 2 })
				m.waitForEvents("MachineDraining", 1)
				m.applyAt("a")
				m.waitUntilAllAt("a")
				if made := m.events("MachineCreated"); made != 3 {
					t.Errorf("%d machines were made, want only the first three", made)
				}
			})
		})
	}
}

// Safeguard: A machine that may have been retired does not return to service, even if the step that retires it is removed too.
func TestRetiredMachineIsNotCalledBack(t *testing.T) {
	retires := func(s *provisionrv1.PoolSpec) {
		s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"retire"}}
	}
	withMovablePool(t, plain, nil, func(m *moveFixture) {
		m.applyAt("a", retires, func(s *provisionrv1.PoolSpec) { s.Size = 2 })
		m.waitForEvents("MachineDraining", 1)
		m.applyAt("a")
		m.waitUntilAllAt("a")
		if made := m.events("MachineCreated"); made != 4 {
			t.Errorf("%d machines were made, want a fourth in place of the retired one", made)
		}
	})
}

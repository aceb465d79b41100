package reconcile_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

func (m *mover) first() *provisionrv1.Machine {
	s := m.Read()
	return s.Machine(s.Slot("web-1").GetHolder())
}

func (m *mover) expectSet(want uint32) {
	m.t.Helper()
	if got := m.first().GetStatus().GetLaunch().GetDiskSet(); got != want {
		m.t.Errorf("web-1 has disk set %d, want %d", got, want)
	}
}

// Safeguard: A move copies data only onto new disks, and the old ones stay.
func TestEachCopyGetsNewDisks(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		m.to("b")
		m.arrives("b")
		m.expectSet(1)
		m.to("a")
		m.arrives("a")
		m.expectSet(3)
		m.movedTwice()
		disks, err := m.clouds["a"].Provider(reconciletest.ClusterID).KeptDisks(context.Background(), "web-1")
		if err != nil || !slices.ContainsFunc(disks, func(d *provisionrv1.KeptDisk) bool { return d.GetSet() == 0 }) {
			t.Errorf("web-1 has the disks %v (%v), want its first among them", disks, err)
		}
	})
}

// The part of each machine in a copy follows from the other's record.
func TestCopyReachesBothMachines(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		m.to("b")
		var kept desired.Compiler
		m.Until("web-1 has moved", func(s *state.Snapshot) bool {
			for machine := range s.MachinesAt("web", 1) {
				if id := machine.GetMetadata().GetName(); kept.Hash(s, id) != new(desired.Compiler).Hash(s, id) {
					t.Fatalf("the desired state of %s is stale", id)
				}
			}
			return m.first().GetSpec().GetProvider() == "b"
		})
	})
}

func TestCopyNeedsFileSystem(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		present := m.Read().Pool("web")
		moved := proto.CloneOf(present)
		moved.Spec.Provider, moved.Spec.Filesystems = "b", nil
		if err := rules.DataFollows(m.Read(), present, moved); err == nil || !strings.Contains(err.Hint, "disk: 1") {
			t.Errorf("got %v, want a refusal that names the disk", err)
		}
	})
}

func TestDrainInsteadOfCopy(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		m.SetCopies(func(*provisionrv1.CopyProgress) { t.Error("data is copied") })
		m.to("b", func(s *provisionrv1.PoolSpec) { s.Rollout.MoveData = "drain" })
		m.arrives("b")
		m.expectSet(2)
	})
}

// Safeguard: If the last pass of a copy fails, the old machine serves again.
func TestFailedFinalPassRestoresService(t *testing.T) {
	for want, outcome := range map[string]string{"disk error": "disk error", "rollout.deadline": ""} {
		t.Run(want, func(t *testing.T) {
			moving(t, withData, nil, func(m *mover) {
				old := m.first().GetMetadata().GetName()
				m.SetCopies(func(c *provisionrv1.CopyProgress) {
					if c.Final != 0 {
						c.Done, c.Error = false, outcome
					}
				})
				m.to("b")
				m.Until("the rollout halts", func(s *state.Snapshot) bool { return strings.Contains(s.Pool("web").GetRollout().GetHalted(), want) })
				time.Sleep(5 * time.Minute)
				if is := m.first(); is.GetMetadata().GetName() != old || is.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_READY {
					t.Fatalf("web-1 is %v, want %s ready", is, old)
				}
				m.SetCopies(nil)
				resume := &raftlogv1.SteerRollout{Pool: "web", Halted: new(string)}
				if err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: resume}}); err != nil {
					t.Fatal(err)
				}
				m.arrives("b")
			})
		})
	}
}

// Safeguard: A slot whose data is at another provider waits if there is no machine to copy from.
func TestNoEmptyDiskAfterPoolWasDeleted(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		m.least = 0
		m.Remove("pools", "web")
		m.Until("the pool is gone", func(s *state.Snapshot) bool { return s.Pool("web") == nil })
		m.to("b")
		m.Until("web-1 waits", func(*state.Snapshot) bool {
			return strings.Contains(m.first().GetStatus().GetReason(), "provisionr delete disk a/web-1")
		})
		release := &raftlogv1.ReleaseDisks{Slot: "web-1", Provider: "a"}
		if err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseDisks{ReleaseDisks: release}}); err != nil {
			t.Fatal(err)
		}
		m.Until("web-1 starts empty", func(*state.Snapshot) bool { return m.first().GetStatus().GetLaunch() != nil })
	})
}

func TestSlotThatMissedAMoveFetchesItsData(t *testing.T) {
	moving(t, withData, nil, func(m *mover) {
		m.least = 0
		for _, at := range []string{"a", "b"} {
			m.to(at, func(s *provisionrv1.PoolSpec) { s.Size = 2 })
			m.Until("two machines are left", m.Ready("web", 2))
			m.arrives(at)
		}
		m.to("b")
		m.Until("all are up to date", func(s *state.Snapshot) bool { return poolview.Of(s, s.Pool("web")).UpToDate == 3 })
		if got := m.Read().DiskHome("web-3"); got.GetProvider() != "b" || len(got.GetBegun().GetCopied()) != 1 {
			t.Errorf("the data of web-3 is at %v, want a copy at b", got)
		}
	})
}

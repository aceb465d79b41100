package planner

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// The leader forgets an upgrade request once the agent is upgraded. Otherwise, restoring a snapshot with the old agent's status would
// make the upgrade look overdue.
func TestOnlyAnUnfinishedUpgradeIsRemembered(t *testing.T) {
	now := time.Unix(1e9, 0)
	for level, upgraded := range map[uint32]bool{0: false, version.Current.Level: true} {
		store := state.New()
		tx := store.Begin()
		tx.Put(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web"}, Spec: &provisionrv1.PoolSpec{Size: 1}})
		tx.Put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: &provisionrv1.MachineSpec{Pool: "web", Slot: "web-1", Index: 1},
			Status: &provisionrv1.MachineStatus{Phase: ready, Agent: &provisionrv1.AgentStatus{Level: level}},
		})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		leader := NewMemory()
		leader.observed = now
		leader.Machine("m-1").Upgraded = now.Add(-time.Hour)
		s := store.Read()
		leader.trackProgress(View{Snapshot: s}, s.Pool("web"), s.Machine("m-1"), now)
		if forgotten := leader.memoryOf("m-1").Upgraded.IsZero(); forgotten != upgraded {
			t.Errorf("request forgotten = %v, want %v", forgotten, upgraded)
		}
	}
}

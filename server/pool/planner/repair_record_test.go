package planner_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// withRepairRecord returns a pool whose only machine has been silent since the epoch, and which a new leader has watched since elected.
// Its restart is due at the given time, unless that is zero.
func withRepairRecord(due time.Time, blockedBy string, elected time.Time) *scene {
	return newScene(1, nil).machine(1, provisionrv1.Phase_PHASE_UNREACHABLE, func(m *provisionrv1.Machine) {
		m.Status.ProvenGeneration = 1
		m.Status.Repair = &provisionrv1.Repair{
			Cause: provisionrv1.Repair_CAUSE_SILENT, Since: timestamppb.New(epoch), Step: provisionrv1.Repair_STEP_RESTART, BlockedBy: blockedBy,
		}
		if !due.IsZero() {
			m.Status.Repair.Due = timestamppb.New(due)
		}
	}).silent(1, elected)
}

// Safeguard: A new leader neither begins the wait of a silent machine again nor cuts it short.
func TestNewLeaderGoesOnWithTheStoredWait(t *testing.T) {
	minute := func(n time.Duration) time.Time { return epoch.Add(n * time.Minute) }
	for _, tt := range []struct {
		name, blockedBy              string
		due, restored, elected, want time.Time
	}{
		{name: "the announced time stands", due: minute(20), elected: minute(10), want: minute(20)},
		{name: "the agent gets time to find the leader", due: minute(20), elected: minute(60), want: minute(62)},
		{name: "a wait that a hold has prolonged outlasts a pause", due: minute(50), blockedBy: "a pause", elected: minute(40), want: minute(50)},
		{name: "a hold may just have ended", blockedBy: "a hold", elected: minute(60), want: minute(80)},
		{name: "a snapshot may be out of date", due: minute(20), restored: minute(60), elected: minute(60), want: minute(80)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := withRepairRecord(tt.due, tt.blockedBy, tt.elected)
			if !tt.restored.IsZero() {
				s.tx.PutCluster(&provisionrv1.Cluster{
					FeatureLevel: state.LevelRepairRecord, LastRestore: &provisionrv1.LastRestore{Id: tt.restored.UnixNano()},
				})
			}
			if got := s.status(t, tt.elected).GetRepair(); !got.GetDue().AsTime().Equal(tt.want) {
				t.Errorf("the record is %v, want the step due at %s", got, tt.want)
			}
		})
	}
}

// Servers of the previous release know no record, and show only what is stored.
func TestRepairIsStoredInWordsUntilTheUpgradeIsFinished(t *testing.T) {
	for level, wantRecord := range map[uint32]bool{state.LevelRepairRecord - 1: false, state.LevelRepairRecord: true} {
		s := newScene(1, nil).machine(1, readyPhase, nil).silent(1, epoch)
		s.tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: level})
		set := s.status(t, epoch.Add(time.Minute))
		inWords := strings.Contains(set.GetFailure().GetNext(), "it is restarted at")
		if (set.GetRepair() != nil) != wantRecord || inWords == wantRecord {
			t.Errorf("at level %d: got %v, want a record: %v, and words only without one", level, set, wantRecord)
		}
	}
}

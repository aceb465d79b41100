package planner_test

import (
	"slices"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestRepairBeginsNoBackupBeforeTheDrain(t *testing.T) {
	s := newTurnScene(1, func(s *provisionrv1.PoolSpec) {
		s.Safety.MaxSurge = new(uint32(1))
		s.Backups = &provisionrv1.Backups{Paths: []string{"/data"}, Repository: "rest:http://backups.example.com", StartFrom: "self"}
	}).machine(1, provisionrv1.Phase_PHASE_DEGRADED, func(m *provisionrv1.Machine) {
		m.Status.Replace, m.Status.ProvenGeneration, m.Status.Agent.Level = "requested", 1, state.LevelLosses
		m.Status.Facts = &provisionrv1.Facts{Backup: &provisionrv1.BackupReport{}}
	})
	s.tx.PutCluster(&provisionrv1.Cluster{Id: "c", FeatureLevel: state.LevelLosses})
	got := s.plan(t, epoch.Add(time.Minute))
	if !slices.Contains(got, "move m-web-1 to draining: replaced: requested") || slices.Contains(got, "back up m-web-1") {
		t.Errorf("got %q, want a drain and no backup yet", got)
	}
}

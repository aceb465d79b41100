package planner_test

import (
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestRepairBeginsNoBackupBeforeTheDrain(t *testing.T) {
	s := newTurnScene(1, func(s *provisionrv1.PoolSpec) {
		s.Safety.MaxSurge = new(uint32(1))
		s.Backups = &provisionrv1.Backups{Paths: []string{"/data"}, Repository: "rest:http://backups.example.com", StartFrom: "self"}
	}).machine(1, provisionrv1.Phase_PHASE_DEGRADED, func(m *provisionrv1.Machine) {
		m.Status.Replace, m.Status.ProvenGeneration, m.Status.Agent.Level = "requested", 1, version.Current.Level
		m.Status.Facts = &provisionrv1.Facts{Backup: &provisionrv1.BackupReport{}}
	})
	got := s.plan(t, epoch.Add(time.Minute))
	if !slices.Contains(got, "move m-web-1 to draining: replaced: requested") || slices.Contains(got, "back up m-web-1") {
		t.Errorf("got %q, want a drain and no backup yet", got)
	}
}

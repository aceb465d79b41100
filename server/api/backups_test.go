package api

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func TestPlanSaysHowOldTheBackupsAre(t *testing.T) {
	c := newCluster(t)
	c.commit(c.poolWith("db", "backups: {paths: [/srv]}"))
	id, _ := c.addRunningMachine("db", 1), c.addRunningMachine("db", 2)
	// db-1 reports a backup that is 5.5 hours old, and then an empty report, which must not erase the first. db-2 reports nothing.
	for _, report := range []*provisionrv1.BackupReport{{Snapshot: "a", Time: timestamppb.New(time.Now().Add(-330 * time.Minute))}, {}} {
		c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{
			ReportMachine: &raftlogv1.ReportMachine{Id: id, Facts: &provisionrv1.Facts{Backup: report}},
		}})
	}
	change := c.planChanges(c.poolWith("db", "hardware: {cpus: 4}, backups: {paths: [/srv], keep: {daily: 7, weekly: 9}}"))[0]
	wantLines(t, "warnings", containing(change.Warnings, "backup"),
		"there is no backup of db-2: `provisionr backup run db` makes one", "the last backup of db-1 is 5h old")
	wantLines(t, "losses", containing(change.Losses, "backup"),
		"snapshots are deleted after the next backup, because backups.keep has fewer: last, monthly")
}

func TestPlanSaysWhatHappensToBackedUpData(t *testing.T) {
	const backups = "hardware: {cpus: %d}, backups: {paths: [/srv], repository: 'rest:http://example.com', secret: s%s}%s"
	for name, want := range map[string]struct{ backups, pool, fate, loss string }{
		"copy":     {"", "", "starts beside the old one and copies /srv", "everything on it outside /srv is lost"},
		"snapshot": {"", ", safety: {maxSurge: 0}", "clients shut out, and the next machine restores it", "everything on it outside /srv is lost"},
		"empty":    {", startEmpty: true", "", "starts without the backed-up data", "everything on it is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.commit(c.poolWith("db", fmt.Sprintf(backups, 2, want.backups, want.pool)))
			id := c.addRunningMachine("db", 1)
			c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{
				ReportMachine: &raftlogv1.ReportMachine{Id: id, Facts: &provisionrv1.Facts{Backup: &provisionrv1.BackupReport{}}},
			}})
			change := c.planChanges(c.poolWith("db", fmt.Sprintf(backups, 4, want.backups, want.pool)))[0]
			if containing(change.Warnings, want.fate) == nil || containing(change.Losses, want.loss) == nil {
				t.Errorf("got %q and %q, want %q and %q", change.Warnings, change.Losses, want.fate, want.loss)
			}
		})
	}
}

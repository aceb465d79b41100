package findings

import (
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// If no current machine has a backup, the repository may still contain snapshots of earlier machines. The summary must not claim that
// there are no backups at all.
func TestBackupsDoesNotDenyEarlierSnapshots(t *testing.T) {
	got := Backups(&provisionrv1.BackupStatus{Slots: 1, Without: 1}, time.Now())
	if !strings.Contains(got, "no backup yet of its present machines") || !strings.Contains(got, "backup list") {
		t.Errorf("got %q, want it to speak only of the present machines and to name `backup list`", got)
	}
}

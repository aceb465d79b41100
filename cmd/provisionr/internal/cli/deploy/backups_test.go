package deploy

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkBackedUp accepts a server only if it has finished a backup and its latest attempt did not fail. It ignores servers that are not
// among the given hosts, such as "takes-none".
func TestOnlyAFinishedBackupCounts(t *testing.T) {
	for status, wantOK := range map[*provisionrv1.MemberStatus]bool{
		{}:                              false, // No backup has finished yet.
		{LastBackup: timestamppb.Now()}: true,
		{LastBackup: timestamppb.Now(), BackupError: "denied"}: false, // The latest attempt failed.
	} {
		members := []member{memberOf(status), {name: "takes-none", backupProblem: "none has finished yet"}}
		// The single host has an empty name, like the member made from status, so only that member is checked.
		if err := (hosts{{}}).checkBackedUp(members); (err == nil) != wantOK {
			t.Errorf("status {%v}: checkBackedUp = %v, want success: %v", status, err, wantOK)
		}
	}
}

package deploy

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestOnlyAFinishedBackupCounts(t *testing.T) {
	for status, want := range map[*provisionrv1.MemberStatus]bool{
		{}:                              false,
		{LastBackup: timestamppb.Now()}: true,
		{LastBackup: timestamppb.Now(), BackupError: "denied"}: false,
	} {
		members := []member{memberOf(status), {name: "takes-none", backupTrouble: "none has finished yet"}}
		if err := (hosts{{}}).backedUp(members); (err == nil) != want {
			t.Errorf("%v: %v", status, err)
		}
	}
}

package attention

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestDifferencesOutlastTheRecovery(t *testing.T) {
	got := recoveryConcerns(&provisionrv1.Cluster{LastRecovery: &provisionrv1.Recovery{
		Differences: []*provisionrv1.RecoveryDifference{{Kind: "machine", Name: "db-1"}},
	}})
	if len(got) != 1 || !strings.Contains(got[0].Title, "db-1") || got[0].Command != resumeCommand {
		t.Errorf("concerns = %+v, want db-1 with the resume command", got)
	}
}

func TestSuspendedAccessIsAConcern(t *testing.T) {
	got := recoveryConcerns(&provisionrv1.Cluster{Takeover: &provisionrv1.Takeover{}, Recovery: &provisionrv1.Recovery{
		Review: []*provisionrv1.RecoveryDifference{{Kind: "token", Name: "ci"}},
	}})
	if len(got) != 2 || strings.Contains(got[0].Detail, "by itself") || got[1].Detail != "token ci" {
		t.Errorf("concerns = %+v, want a cluster that waits for a person, and token ci", got)
	}
}

// While a restored cluster is paused, the first concern suggests a dry run of resuming. A difference of kind "forgotten run" gets its
// own concern.
func TestARecoveryAdvisesADryRunAndShowsForgottenRuns(t *testing.T) {
	got := recoveryConcerns(&provisionrv1.Cluster{Recovery: &provisionrv1.Recovery{
		Differences: []*provisionrv1.RecoveryDifference{{Kind: "forgotten run", Name: "slow-1"}},
	}})
	if len(got) != 2 || got[0].Command != "provisionr cluster resume --dry-run" || !strings.Contains(got[1].Title, "slow-1") {
		t.Errorf("concerns = %+v, want the dry-run command, and then run slow-1", got)
	}
}

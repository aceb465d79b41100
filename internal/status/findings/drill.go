package findings

import (
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// drillScope lists what the last successful drill (a test restore of a backup) did and did not verify. The result is appended to the
// summary that [Backups] returns.
func drillScope(s *provisionrv1.BackupStatus) string {
	if len(s.Shown) == 0 {
		return "; not shown: that the services stay up (that drill did not watch them)"
	}
	scope := "; shown: " + strings.Join(s.Shown, ", ")
	if len(s.NotShown) > 0 {
		scope += "; not shown: " + strings.Join(s.NotShown, ", ")
	}
	return scope
}

package findings

import (
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// drillScope continues the sentence about the last successful drill with what it has shown, and what it has not.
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

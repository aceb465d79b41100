package plan

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/machine/interruption"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// formatReload returns the sentence for a reload in a pool, followed by where. A service without a confirm command is restarted if the
// agent sees no sign of its reload, which nobody can know beforehand.
func formatReload(pool *provisionrv1.PoolSpec, reload *agentv1.Interruption, where string) string {
	mayRestart := slices.ContainsFunc(pool.GetServices(), func(s *provisionrv1.Service) bool {
		return s.Confirm == "" && slices.Contains(reload.Units, spec.UnitName(s.Name))
	})
	if mayRestart {
		return fmt.Sprintf("this will %s %s; a restart follows in the machine's turn, unless the reload is seen to take effect",
			interruption.Action(reload), where)
	}
	return fmt.Sprintf("this will %s, without a restart, %s", interruption.Action(reload), where)
}

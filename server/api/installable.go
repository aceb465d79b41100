package api

import (
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/fanout"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/pool/installable"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// installCheckTimeout limits how long a person waits for a machine to refresh its package lists. The leader checks again, and waits longer.
const installCheckTimeout = 10 * time.Second

// installWarning returns a warning if a machine says that its successor could not install a generation's packages, and otherwise "".
func installWarning(ctx context.Context, agents installable.Agents, s *state.Snapshot, m *provisionrv1.Machine, generation uint64) string {
	ctx, cancel := context.WithTimeout(ctx, installCheckTimeout)
	defer cancel()
	obstacle, err := installable.Obstacle(ctx, agents, s, m, generation)
	if err != nil || obstacle == "" {
		return ""
	}
	warning := replace.InstallWarning(m, obstacle)
	return warning.GetCause() + "; " + warning.GetNext()
}

// warnOfUninstallable asks one of the working machines that a plan replaces in each pool whether a new one could install the packages.
func (s *manifestService) warnOfUninstallable(ctx context.Context, planned *plan.Plan) {
	fanout.Each(planned.Changes, func(c *provisionrv1.Change) {
		if c.Kind != "Pool" || c.Action != plan.Update || auth.FromContext(ctx).RoleOn(c.Name) < provisionrv1.Role_ROLE_OPERATOR {
			return
		}
		after, pool := planned.After, planned.After.Pool(c.Name)
		if len(pool.GetSpec().GetPackages()) == 0 {
			return
		}
		for m := range after.MachinesOf(c.Name) {
			slot := replace.Slot{Pool: pool, Index: m.GetSpec().GetIndex(), Old: m}
			if !poolview.Works(m) || !state.Stays(pool, slot.Index) || replace.Decide(after, slot).Cause == replace.None {
				continue
			}
			if warning := installWarning(ctx, s.Agents, after, m, pool.GetMetadata().GetGeneration()); warning != "" {
				c.Warnings = append(c.Warnings, warning)
			}
			return
		}
	})
}

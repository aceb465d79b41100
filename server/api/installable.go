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

// installCheckTimeout limits how long a user's request waits for a machine to refresh its package lists. The leader repeats the check
// later, with a longer timeout.
const installCheckTimeout = 10 * time.Second

// installWarning has m's agent check whether a replacement machine could install the packages of a pool generation. It returns a
// warning if not, and "" if the packages are installable or the check fails.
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

// warnOfUninstallable adds a warning to each pool in the plan whose replacement machines could not install their packages. For each
// pool, the check runs on one working machine that the plan replaces.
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

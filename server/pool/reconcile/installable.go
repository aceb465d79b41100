package reconcile

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/server/pool/installable"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// installCheckTimeout leaves a machine the time to refresh its package lists.
const installCheckTimeout = time.Minute

// checkInstall asks the agent of a machine that is about to be replaced whether a new machine could install the pool's packages. The
// result is an "obstacle", such as a pinned version that has left its repository, or "". The planner does not delete a working machine
// while there is an obstacle.
func (c executor) checkInstall(ctx context.Context, a planner.Action) result {
	askCtx, cancel := context.WithTimeout(ctx, installCheckTimeout)
	defer cancel()
	s := c.Store.Read()
	obstacle, err := installable.Obstacle(askCtx, c.Agents, s, s.Machine(a.Machine), a.Generation)
	if err != nil {
		c.Logger.Info("cannot check the packages of a replacement", "machine", a.Machine, "error", err)
		return result{err: ctx.Err()}
	}
	return result{installObstacle: &obstacle}
}

// recordInstallCheck caches the result of an install check. If the agent gave no result, the previous obstacle for that generation, if
// any, remains. Otherwise a brief outage of a repository would allow the machine to be deleted.
func (t *term) recordInstallCheck(r result) {
	known := t.Machine(r.action.Machine)
	check := planner.InstallCheck{At: r.at, Generation: r.action.Generation}
	if r.installObstacle != nil {
		check.Obstacle = *r.installObstacle
	} else if known.Install.Generation == check.Generation {
		check.Obstacle = known.Install.Obstacle
	}
	known.Install = check
}

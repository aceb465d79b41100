package planner

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// awaitsLock reports whether machine m is waiting for its pool's package versions to be chosen.
//
// Each generation (version) of a pool's spec can have a package lock, which lists the exact packages to install. One of the pool's
// machines resolves the lock after the spec is applied. Only a machine with that generation's platform waits for the lock. While it
// waits, callers do not record the generation as proven on it, do not enforce its converge deadline, and do not interrupt it for that
// generation.
func (p *planner) awaitsLock(ps *poolState, m *provisionrv1.Machine) bool {
	pool := ps.targetPool(p, m)
	return p.Snapshot.LockPending(pool) && state.SamePlatform(pool.GetSpec(), m.GetSpec())
}

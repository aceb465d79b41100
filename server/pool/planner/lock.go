package planner

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// awaitsLock reports whether the package lock (the exact package versions) of m's target generation is still unresolved, and m has the
// right platform to resolve it. While that is true, m cannot prove the generation, its converge deadline does not apply, and it is not
// interrupted for that generation.
func (p *planner) awaitsLock(ps *poolState, m *provisionrv1.Machine) bool {
	pool := ps.poolFor(p, m)
	return p.Snapshot.LockPending(pool) && state.SamePlatform(pool.GetSpec(), m.GetSpec())
}

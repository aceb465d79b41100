package planner

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// awaitsLock reports whether the packages of a machine's target generation have yet to be resolved, and the machine could do that.
// Until then it proves nothing, has no deadline to converge, and is not interrupted for the generation's sake.
func (p *planner) awaitsLock(ps *poolState, m *provisionrv1.Machine) bool {
	pool := ps.poolFor(p, m)
	return p.Snapshot.LockPending(pool) && state.SamePlatform(pool.GetSpec(), m.GetSpec())
}

package walk

import (
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// groupsOf returns the groups from which a machine may have requests.
func (w *walk) groupsOf(m *machine) []string {
	return slices.DeleteFunc([]string{"sim-a", "sim-b", "sim-c"}, func(group string) bool {
		return w.clouds[m.provider].Target(group, m.id) == provisionrv1.Membership_STATE_OUT
	})
}

// checkDrained is called when a machine's service is interrupted.
func (w *walk) checkDrained(m *machine, how string) {
	if p := w.pools[m.launch.Pool]; p == nil || p.undrained || m.off || !m.reclaimed.IsZero() {
		return
	}
	if groups := w.groupsOf(m); len(groups) > 0 {
		w.fail("a machine fails requests", "%s (%.6s) %s while it is in %s", m.slot, m.id, how, groups)
	}
}

// isBalanced reports whether a machine is in exactly the groups of a spec.
func (w *walk) isBalanced(m *machine, s *provisionrv1.PoolSpec) bool {
	return slices.EqualFunc(w.groupsOf(m), spec.Balancers(s, m.provider), func(name string, group *provisionrv1.LoadBalancer) bool {
		return name == group.GetName()
	})
}

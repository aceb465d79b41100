package walk

import (
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// groupsOf returns the simulated load balancer groups that may still send requests to m. The random walk uses it to check that
// Provisionr drains a machine, by removing it from all groups, before it stops the machine's service.
func (w *walk) groupsOf(m *machine) []string {
	return slices.DeleteFunc([]string{"sim-a", "sim-b", "sim-c"}, func(group string) bool {
		return w.clouds[m.provider].Target(group, m.id) == provisionrv1.Membership_STATE_OUT
	})
}

// checkDrained fails the test if m is interrupted while it is in a load balancer group, unless a fault or the operator made draining
// impossible. how describes the interruption.
func (w *walk) checkDrained(m *machine, how string) {
	if p := w.pools[m.launch.Pool]; p == nil || p.maySkipDrain || m.off || !m.reclaimed.IsZero() {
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

// removeFromUnknownGroups does what the manual asks for after a restore. It takes a machine whose agent is silent out of the groups that
// neither the snapshot nor its receipt names, since the servers cannot learn of them.
func (w *walk) removeFromUnknownGroups(m *machine) {
	known := slices.Concat(w.saved.state.Machine(m.id).GetStatus().GetLoadBalancers(), m.receipt.GetMachine().GetStatus().GetLoadBalancers())
	for _, group := range w.groupsOf(m) {
		names := func(record *provisionrv1.Membership) bool { return record.GetGroup().GetName() == group }
		if m.silent && !slices.ContainsFunc(known, names) {
			w.clouds[m.provider].RemoveTarget(group, m.id)
		}
	}
}

package providercheck

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/state"
)

// networkChecks returns a check for each changed network, except for networks that are already checked as part of a pool.
func (d *Checker) networkChecks(m *plan.Plan, pools []*objectCheck) []*objectCheck {
	var checks []*objectCheck
	for i, o := range m.Objects {
		n := o.GetNetwork()
		if n == nil || m.Changes[i].Action == plan.None || slices.ContainsFunc(pools, func(q *objectCheck) bool { return q.network() == n }) {
			continue
		}
		checks = append(checks, &objectCheck{checker: d, snapshot: m.Before, after: m.After, objects: m.Objects, change: m.Changes[i], standaloneNetwork: n})
	}
	return checks
}

// resolveNetwork looks a network up at its provider and fills in its missing values.
func (q *objectCheck) resolveNetwork(ctx context.Context) {
	name := q.standaloneNetwork.GetSpec().GetProvider()
	if !spec.Cloud(q.after.Provider(name)) {
		return
	}
	p, err := q.provider(ctx, name)
	if err == nil {
		q.resolvedNetwork, err = completeNetwork(ctx, p, q.standaloneNetwork)
	}
	if err != nil {
		q.recordProviderError(name, "network "+q.standaloneNetwork.GetMetadata().GetName(), err)
	}
}

// checkOverlaps rejects a network whose address range, as reported by its cloud, overlaps another network of the cluster. A manifest
// may omit the range, so without this check the state machine would notice the overlap only after the apply, and the network's machines
// would wait forever.
func checkOverlaps(ctx context.Context, m *plan.Plan, checks []*objectCheck) {
	objects := m.Objects
	resolved := slices.DeleteFunc(slices.Clone(checks), func(q *objectCheck) bool { return q.resolvedNetwork == nil || len(q.change.Errors) > 0 })
	// try simulates the request with the networks' resolved ranges. If that succeeds, later calls include those ranges too.
	try := func(networks ...*objectCheck) error {
		candidate := slices.Clone(objects)
		for _, q := range networks {
			name := q.resolvedNetwork.GetMetadata().GetName()
			candidate = slices.DeleteFunc(candidate, func(o *provisionrv1.Object) bool { return o.GetNetwork().GetMetadata().GetName() == name })
			candidate = append(candidate, state.ObjectOf(q.resolvedNetwork))
		}
		_, err := m.Try(candidate)
		if err == nil {
			objects = candidate
		}
		return err
	}
	// Each try applies the whole request, so networks are tried one by one only to find those at fault.
	if len(resolved) == 0 || try(resolved...) == nil {
		return
	}
	for _, q := range resolved {
		if err := ctx.Err(); err != nil {
			q.fail(errs.KindOf(err), "cannot check for overlaps: %s", err)
		} else if err := try(q); err != nil {
			q.fail(errs.Invalid, "%s: addresses must be unique in a cluster; use another network, or set a distinct cidr and subnets on each", err)
		}
	}
}

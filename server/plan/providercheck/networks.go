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

// networks returns an inquiry for each changed network that no pool's inquiry covers.
func (d *Desk) networks(m *plan.Plan, pools []*inquiry) []*inquiry {
	var asked []*inquiry
	for i, o := range m.Objects {
		n := o.GetNetwork()
		if n == nil || m.Changes[i].Action == plan.None || slices.ContainsFunc(pools, func(q *inquiry) bool { return q.network() == n }) {
			continue
		}
		asked = append(asked, &inquiry{desk: d, snapshot: m.Before, after: m.After, objects: m.Objects, change: m.Changes[i], alone: n})
	}
	return asked
}

// resolveNetwork looks a network up at its provider and fills in its missing values.
func (q *inquiry) resolveNetwork(ctx context.Context) {
	name := q.alone.GetSpec().GetProvider()
	if !spec.Cloud(q.after.Provider(name)) {
		return
	}
	p, err := q.provider(ctx, name)
	if err == nil {
		q.completed, err = completed(ctx, p, q.alone)
	}
	if err != nil {
		q.recordProviderError(name, "network "+q.alone.GetMetadata().GetName(), err)
	}
}

// checkOverlaps refuses networks whose resolved range overlaps another network. The FSM refuses them too, but only after the provider has
// reported the range, which would leave their machines waiting forever.
func checkOverlaps(ctx context.Context, m *plan.Plan, asked []*inquiry) {
	objects := m.Objects
	resolved := slices.DeleteFunc(slices.Clone(asked), func(q *inquiry) bool { return q.completed == nil || len(q.change.Errors) > 0 })
	try := func(networks ...*inquiry) error {
		with := slices.Clone(objects)
		for _, q := range networks {
			name := q.completed.GetMetadata().GetName()
			with = slices.DeleteFunc(with, func(o *provisionrv1.Object) bool { return o.GetNetwork().GetMetadata().GetName() == name })
			with = append(with, state.ObjectOf(q.completed))
		}
		_, err := m.Try(with)
		if err == nil {
			objects = with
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

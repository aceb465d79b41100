package providercheck

import (
	"context"
	"fmt"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// checkAccount refuses settings with which a provider would reach another account than that of its machines. Without machines it may
// move, and what stays behind is a loss.
func (q *inquiry) checkAccount(ctx context.Context) {
	name := q.change.Name
	before, machines := q.snapshot.Provider(name), state.MachinesAt(q.snapshot, name)
	recorded := before.GetStatus().GetAccount()
	if !spec.Cloud(before) || state.SameSettings(before, q.newSettings) || machines == 0 && recorded == "" {
		return
	}
	var account string
	trial, err := q.desk.Providers.Trial(ctx, q.newSettings)
	if err == nil {
		account, err = provider.AccountOf(ctx, trial)
	}
	if running, missing := q.desk.Providers.Provider(name); err == nil && recorded == "" {
		if err = missing; err == nil {
			recorded, err = provider.AccountOf(ctx, running)
		}
	}
	switch {
	case err != nil && !errs.Is(err, errs.Unsupported):
		q.warn("cannot tell whether provider %s would stay in its account: %s", name, err)
	case account == recorded:
	case machines == 0:
		left, err := q.desk.RemainsAt(ctx, q.snapshot, name)
		if what := left.Describe(err); what != "" {
			q.change.Losses = append(q.change.Losses, fmt.Sprintf("it leaves behind in account %s: %s", recorded, what))
		}
	case !findsMachines(ctx, q.snapshot, name, trial):
		q.fail(errs.Invalid, "these settings reach account %s, but its %d machines are in %s and would no longer be found; "+
			"create another Provider and move the pools to it", account, machines, recorded)
	}
}

// findsMachines reports whether p lists the machines of the named provider.
func findsMachines(ctx context.Context, snapshot *state.Snapshot, name string, p provider.Provider) bool {
	listed := map[string]bool{}
	for i, err := range p.List(ctx) {
		if err != nil {
			return false
		}
		listed[i.MachineID] = true
	}
	return state.FindsMachines(snapshot, name, listed)
}

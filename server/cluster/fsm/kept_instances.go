package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// keepInstances replaces a provider's list of kept instances. An instance that is listed already stays as it is.
func (a *applier) keepInstances(c *raftlogv1.KeepInstances) *errs.Error {
	provider := c.GetProvider()
	if a.Provider(provider) == nil {
		return rules.NotFound("provider", provider)
	}
	var kept []*provisionrv1.KeptInstance
	for _, listed := range rules.AtMost(c.GetInstances(), state.MaxKeptInstances) {
		id := clip(listed.GetId(), maxName)
		k := cmp.Or(a.KeptInstance(id), &provisionrv1.KeptInstance{
			Id: id, Provider: provider, Slot: a.Machine(id).GetSpec().GetSlot(), Address: clip(listed.GetAddress(), maxName), Since: a.now,
		})
		if k.GetProvider() == provider {
			kept = append(kept, k)
		}
	}
	a.replaceKept(func(k *provisionrv1.KeptInstance) bool { return k.GetProvider() == provider }, kept...)
	return nil
}

// deleteKept records a person's approval to delete a kept instance.
func (a *applier) deleteKept(k *provisionrv1.KeptInstance) {
	k = state.ShallowCopy(k)
	k.Deleted = true
	a.replaceKept(func(other *provisionrv1.KeptInstance) bool { return other.GetId() == k.GetId() }, k)
	a.record(event.MachineDeleting.New(a.Machine(k.GetId()), fmt.Sprintf("instance %s is being deleted", k.GetId())))
}

// replaceKept removes the kept instances for which drop is true, and adds others.
func (a *applier) replaceKept(drop func(*provisionrv1.KeptInstance) bool, add ...*provisionrv1.KeptInstance) {
	before := a.Cluster().GetKeptInstances()
	if len(add) == 0 && !slices.ContainsFunc(before, drop) {
		return
	}
	cluster := state.ShallowCopy(a.Cluster())
	cluster.KeptInstances = append(slices.DeleteFunc(slices.Clone(before), drop), add...)
	slices.SortStableFunc(cluster.KeptInstances, func(x, y *provisionrv1.KeptInstance) int { return cmp.Compare(x.GetId(), y.GetId()) })
	a.PutCluster(cluster)
}

package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

func (a *applier) applyProvider(wanted *provisionrv1.Provider, uid string) *errs.Error {
	name := wanted.GetMetadata().GetName()
	present := a.Provider(name)
	change, m, err := a.mergeMetadata("provider", wanted.GetMetadata(), present.GetMetadata(), uid, proto.Equal(wanted.GetSpec(), present.GetSpec()))
	if err != nil || change == unchanged {
		return err
	}
	if wanted.GetSpec().GetType() == nil {
		return errs.New(errs.Invalid, "provider %s has no type", name).WithHint("give spec.local")
	}
	if present == nil && atLimit(a.Providers(), maxObjects) {
		return errTableFull("providers", maxObjects)
	}
	if movedField := state.ChangedLocationField(present, wanted); present != nil && movedField != "" {
		if n := state.MachinesAt(&a.Snapshot, name); n > 0 {
			return errs.New(errs.Conflict, "%s of provider %s cannot change: it has %d machines, which would not be found any more", movedField, name, n).
				WithHint("create another provider, and move the pools to it")
		}
		if err := a.refuseIfHasImages(name, movedField); err != nil {
			return err
		}
	}
	provider := &provisionrv1.Provider{ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: wanted.GetSpec()}
	provider.Outage = present.GetOutage()
	// A provider without machines may move to another account.
	if state.SameSettings(present, wanted) || state.MachinesAt(&a.Snapshot, name) > 0 {
		provider.Status = present.GetStatus()
	}
	a.Put(provider)
	a.changeEvent(change, "Provider", name, event.ProviderCreated, event.ProviderChanged)
	return nil
}

// recordAccount records the cloud account that contains a provider's machines, and whether the leader's credentials are for a different
// account.
func (a *applier) recordAccount(c *raftlogv1.RecordAccount) *errs.Error {
	present := a.Provider(c.GetProvider())
	if present == nil {
		return rules.NotFound("provider", c.GetProvider())
	}
	status := state.StatusAfter(present, clip(c.GetAccount(), maxDetail), c.GetHasMachines())
	if proto.Equal(status, present.GetStatus()) {
		return nil
	}
	a.setAccount(present, status)
	switch {
	case status.GetOtherAccount() != "":
		a.record(event.ProviderAccountChanged.New(state.AccountFault(a.Provider(c.GetProvider()))))
	case present.GetStatus() != nil:
		a.record(event.ProviderAccountFound.New("provider " + c.GetProvider() + " finds its machines in account " + status.GetAccount()))
	}
	return nil
}

func (a *applier) setAccount(present *provisionrv1.Provider, status *provisionrv1.ProviderStatus) {
	provider := proto.CloneOf(present)
	provider.Status, provider.Metadata.Version = status, a.version
	a.Put(provider)
}

func (a *applier) recordOutage(c *raftlogv1.RecordOutage) *errs.Error {
	provider, outage := proto.CloneOf(a.Provider(c.GetProvider())), c.GetOutage()
	if provider == nil {
		return rules.NotFound("provider", c.GetProvider())
	}
	provider.Outage = &provisionrv1.ProviderOutage{Cause: clip(outage.GetCause(), maxDetail), Since: outage.GetSince(), Ended: outage.GetEnded()}
	provider.Metadata.Version = a.version
	a.Put(provider)
	return nil
}

func (a *applier) deleteProvider(name string) *errs.Error {
	provider := a.Provider(name)
	if provider == nil {
		return rules.NotFound("provider", name)
	}
	if err := a.refuseIfNeeded("provider", name, func(at state.Place) bool { return at.Provider == name }); err != nil {
		return err
	}
	for n := range a.Networks() {
		if n.GetSpec().GetProvider() == name {
			return inUse("provider", name, "network "+n.GetMetadata().GetName())
		}
	}
	a.forgetBakes(name)
	a.replaceKept(func(k *provisionrv1.KeptInstance) bool { return k.GetProvider() == name })
	a.Delete(provider)
	return nil
}

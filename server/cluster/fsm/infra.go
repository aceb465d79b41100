package fsm

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// count counts the rows of a sequence up to a bound.
func count[T any](rows iter.Seq[T], bound int) (n int) {
	for range rows {
		if n++; n >= bound {
			break
		}
	}
	return n
}

func full(kind string) *errs.Error {
	return errs.New(errs.Exhausted, "there are %d %s, which is the limit", maxObjects, kind)
}

func (a *applier) applyZone(wanted *provisionrv1.Zone, uid string) *errs.Error {
	name := wanted.GetMetadata().GetName()
	present := a.Zone(name)
	same := proto.Equal(state.WithoutRecords(wanted).GetSpec(), present.GetSpec()) && a.Records(name).Same(wanted.GetSpec().GetRecords())
	what, m, err := a.merge("zone", wanted.GetMetadata(), present.GetMetadata(), uid, same)
	if err != nil || what == unchanged {
		return err
	}
	domain := wanted.GetSpec().GetDomain()
	if err := rules.Domain(domain); err != nil {
		return err
	}
	if err := a.judge(func() *errs.Error { return rules.DomainIsFree(&a.Snapshot, name, domain) }); err != nil {
		return err
	}
	if present == nil && count(a.Zones(), maxObjects) >= maxObjects {
		return full("zones")
	}
	if present != nil && present.GetSpec().GetDomain() != domain {
		if pool := a.poolOf(func(p *provisionrv1.Pool) bool { return a.ZoneName(p) == name }); pool != "" {
			return inUse("zone", name, "pool "+pool).WithHint("its domain cannot change while machines have names in it: make another zone")
		}
	}
	zone := &provisionrv1.Zone{ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: wanted.GetSpec()}
	if err := a.claimRecords(present, zone); err != nil {
		return err
	}
	a.holdDomain(domain)
	// Storing the zone registers its records' names, so a clash with a name server is detected below.
	a.Put(zone)
	for m := range a.Members() {
		if err := a.claimName(state.MemberName(name, m)); err != nil {
			return err
		}
	}
	a.names = true
	a.changed(what, "Zone", name, "")
	return nil
}

func (a *applier) claimRecords(present, zone *provisionrv1.Zone) *errs.Error {
	if err := a.checkZoneNames(present, zone); err != nil {
		return err
	}
	for n := range state.ZoneNames(zone) {
		if err := a.claimName(n); err != nil {
			return err
		}
	}
	return nil
}

// poolOf returns the name of the first pool for which uses is true, or "".
func (a *applier) poolOf(uses func(*provisionrv1.Pool) bool) string {
	for p := range a.Pools() {
		if uses(p) {
			return p.GetMetadata().GetName()
		}
	}
	return ""
}

func (a *applier) deleteZone(name string) *errs.Error {
	zone := a.Zone(name)
	if zone == nil {
		return notFound("zone", name)
	}
	if name == a.DefaultZoneName() {
		return errs.New(errs.Conflict, "zone %s is the cluster's default zone", name)
	}
	if pool := a.poolOf(func(p *provisionrv1.Pool) bool { return a.ZoneName(p) == name }); pool != "" {
		return inUse("zone", name, "pool "+pool)
	}
	for m := range a.Members() {
		a.ReleaseName(state.MemberName(name, m))
	}
	a.Delete(zone)
	a.names = true
	return nil
}

func (a *applier) applyProvider(wanted *provisionrv1.Provider, uid string) *errs.Error {
	name := wanted.GetMetadata().GetName()
	present := a.Provider(name)
	what, m, err := a.merge("provider", wanted.GetMetadata(), present.GetMetadata(), uid, proto.Equal(wanted.GetSpec(), present.GetSpec()))
	if err != nil || what == unchanged {
		return err
	}
	if wanted.GetSpec().GetType() == nil {
		return errs.New(errs.Invalid, "provider %s has no type", name).WithHint("give spec.local")
	}
	if present == nil && count(a.Providers(), maxObjects) >= maxObjects {
		return full("providers")
	}
	if what := state.Moved(present, wanted); present != nil && what != "" {
		if n := state.MachinesAt(&a.Tx.Snapshot, name); n > 0 {
			return errs.New(errs.Conflict, "%s of provider %s cannot change: it has %d machines, which would not be found any more", what, name, n).
				WithHint("create another provider, and move the pools to it")
		}
		if err := a.keepsBakes(name, what); err != nil {
			return err
		}
	}
	provider := &provisionrv1.Provider{ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: wanted.GetSpec()}
	provider.Outage = present.GetOutage()
	// A provider without machines may move to another account.
	if state.SameSettings(present, wanted) || state.MachinesAt(&a.Tx.Snapshot, name) > 0 {
		provider.Status = present.GetStatus()
	}
	a.Put(provider)
	a.changed(what, "Provider", name, "")
	return nil
}

// recordAccount records the account that holds a provider's machines, and whether the leader reaches another.
func (a *applier) recordAccount(c *raftlogv1.RecordAccount) *errs.Error {
	present := a.Provider(c.GetProvider())
	if present == nil {
		return notFound("provider", c.GetProvider())
	}
	status := state.StatusAfter(present, clip(c.GetAccount(), maxDetail), c.GetHasMachines())
	if proto.Equal(status, present.GetStatus()) {
		return nil
	}
	a.setAccount(present, status)
	switch {
	case status.GetOtherAccount() != "":
		a.event("ProviderAccountChanged", state.AccountFault(a.Provider(c.GetProvider())), true, "", nil)
	case present.GetStatus() != nil:
		a.event("ProviderAccountFound", "provider "+c.GetProvider()+" finds its machines in account "+status.GetAccount(), false, "", nil)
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
		return notFound("provider", c.GetProvider())
	}
	provider.Outage = &provisionrv1.ProviderOutage{Cause: clip(outage.GetCause(), maxDetail), Since: outage.GetSince(), Ended: outage.GetEnded()}
	provider.Metadata.Version = a.version
	a.Put(provider)
	return nil
}

func (a *applier) deleteProvider(name string) *errs.Error {
	provider := a.Provider(name)
	if provider == nil {
		return notFound("provider", name)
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
	a.Delete(provider)
	return nil
}

// checkZoneNames validates a zone's DNSSEC mode, its place among the other zones and its records.
func (a *applier) checkZoneNames(present, zone *provisionrv1.Zone) *errs.Error {
	if err := rules.Zone(present, zone); err != nil {
		return err
	}
	if err := a.judge(func() *errs.Error { return rules.Nesting(&a.Snapshot, present, zone) }); err != nil {
		return err
	}
	return rules.ZoneRecords(zone)
}

package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

func (a *applier) applyZone(wanted *provisionrv1.Zone, uid string) *errs.Error {
	name := wanted.GetMetadata().GetName()
	present := a.Zone(name)
	// AddedRecords marks the records that were set through the API instead of a manifest, and only setRecord fills it in. A new mark is
	// a change even if the record's values are the same.
	newlyAdded := slices.ContainsFunc(wanted.GetAddedRecords(), func(record string) bool { return !state.IsAddedRecord(present, record) })
	wanted = a.WithAddedRecords(wanted)
	same := proto.Equal(state.WithoutRecords(wanted).GetSpec(), present.GetSpec()) && a.Records(name).Same(wanted.GetSpec().GetRecords())
	change, m, err := a.mergeMetadata("zone", wanted.GetMetadata(), present.GetMetadata(), uid, same && !newlyAdded)
	if err != nil || change == unchanged {
		return err
	}
	domain := wanted.GetSpec().GetDomain()
	if err := rules.Domain(domain); err != nil {
		return err
	}
	if err := a.checkLast(func() *errs.Error { return rules.DomainIsFree(&a.Snapshot, name, domain) }); err != nil {
		return err
	}
	if present == nil && atLimit(a.Zones(), maxObjects) {
		return errTableFull("zones", maxObjects)
	}
	if present != nil && present.GetSpec().GetDomain() != domain {
		if pool := a.findPool(func(p *provisionrv1.Pool) bool { return a.ZoneName(p) == name }); pool != "" {
			return inUse("zone", name, "pool "+pool).WithHint("its domain cannot change while machines have names in it: make another zone")
		}
	}
	zone := &provisionrv1.Zone{ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: wanted.GetSpec()}
	zone.AddedRecords = wanted.GetAddedRecords()
	// An edit has a version, and a manifest has none. An admitted manifest has listed every record of unknown origin, and so owns them.
	zone.OwnersUnknown = present.GetOwnersUnknown() && wanted.GetMetadata().GetVersion() != nil
	if err := a.claimRecords(present, zone); err != nil {
		return err
	}
	a.deferDomain(domain)
	// Storing the zone registers its records' names, so a clash with a name server is detected below.
	a.Put(zone)
	for m := range a.Members() {
		if err := a.claimName(state.MemberName(name, m)); err != nil {
			return err
		}
	}
	a.dnsChanged = true
	a.changeEvent(change, "Zone", name, event.ZoneCreated, event.ZoneChanged)
	return nil
}

// claimRecords validates a zone's DNSSEC mode, its place among the other zones and its records, and claims their names.
func (a *applier) claimRecords(present, zone *provisionrv1.Zone) *errs.Error {
	if err := rules.Zone(present, zone); err != nil {
		return err
	}
	if err := a.checkLast(func() *errs.Error { return rules.Nesting(&a.Snapshot, present, zone) }); err != nil {
		return err
	}
	if err := rules.ZoneRecords(zone); err != nil {
		return err
	}
	for n := range state.ZoneNames(zone) {
		if err := a.claimName(n); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) deleteZone(name string) *errs.Error {
	zone := a.Zone(name)
	if zone == nil {
		return rules.NotFound("zone", name)
	}
	if name == a.DefaultZoneName() {
		return errs.New(errs.Conflict, "zone %s is the cluster's default zone", name)
	}
	if pool := a.findPool(func(p *provisionrv1.Pool) bool { return a.ZoneName(p) == name }); pool != "" {
		return inUse("zone", name, "pool "+pool)
	}
	for m := range a.Members() {
		a.ReleaseName(state.MemberName(name, m))
	}
	a.Delete(zone)
	a.dnsChanged = true
	return nil
}

// setRecord sets or deletes one static record. It edits the zone as currently stored, so that concurrent changes of different names all
// survive.
func (a *applier) setRecord(c *raftlogv1.SetRecord) *errs.Error {
	present := a.WholeZone(c.GetZone())
	if present == nil {
		return rules.NotFound("zone", c.GetZone())
	}
	zone, existed := state.WithRecord(present, c.GetName(), c.GetRecord())
	switch {
	case c.GetRecord() == nil && !existed:
		return rules.NotFound("static record", c.GetName())
	case len(zone.GetSpec().GetRecords()) > maxObjects:
		return errTableFull("records in the zone", maxObjects)
	}
	if c.GetRecord() != nil && !a.Replays(replay.AddedRecordsUnmarked) {
		zone.AddedRecords = []string{c.GetName()}
	}
	return a.applyObjects([]*provisionrv1.Object{state.ObjectOf(zone)}, nil)
}

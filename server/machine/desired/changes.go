package desired

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// Changes says whose desired state may differ between two snapshots.
type Changes struct {
	// Machines holds the ids of those whose own inputs were changed, deleted ones included.
	Machines map[string]bool
	// Shared is set if other machines may be affected too.
	Shared bool
	// Names is set if that is only because members have changed.
	Names bool
	// Pools narrows Shared down to the machines whose state [State.Reads] one of them, unless Everyone is set.
	Pools    map[string]bool
	Everyone bool

	// all means that nothing compiled is known to be valid. Otherwise the membership is, except in these slots.
	all bool
	// pools are those whose machines may have another generation, or other settings.
	pools map[string]bool
	slots map[slotKey]string
	// reconfigured are those among pools of which more than the size has changed.
	reconfigured map[string]bool
	// deleted are the ids among Machines that have no record any more.
	deleted []string
}

// slotKey is the place of the slot with a name.
type slotKey struct {
	pool  string
	index uint32
}

// Changes compares two snapshots, at a cost that grows with what was written between them.
func (c *Compiler) Changes(before, after *state.Snapshot) Changes {
	d := comparison{
		was: &view{s: before, newest: c.Newest}, is: &view{s: after, newest: c.Newest}, compared: map[string]bool{},
		Changes: Changes{Machines: map[string]bool{}, pools: map[string]bool{}, reconfigured: map[string]bool{}, slots: map[slotKey]string{}},
	}
	writes, known := after.Diff(before.Mark())
	d.all = !known
	var tables state.Table
	for _, w := range writes {
		if d.all {
			break
		}
		tables |= w.Table
		d.write(w)
	}
	if (tables&state.TableZones != 0 || d.claims6) && !d.all {
		d.all = !slices.Equal(dnszone.Origins(before), dnszone.Origins(after))
	}
	d.Pools, d.Everyone = maps.Clone(d.pools), d.all || tables&state.TableSecrets != 0
	for slot := range d.slots {
		d.Pools[slot.pool] = true
	}
	others := d.Everyone || len(d.pools) > 0
	d.Shared, d.Names = others || len(d.slots) > 0, !others && len(d.slots) > 0
	return d.Changes
}

// comparison gathers Changes.
type comparison struct {
	was, is *view
	// compared holds the machines that [comparison.machine] has seen.
	compared map[string]bool
	// claims6 is set if the claim of an IPv6 address was written, which may bring a reverse zone.
	claims6 bool
	Changes
}

func (d *comparison) write(w state.Write) {
	before, after := d.was.s, d.is.s
	switch w.Table {
	case state.TableUsers, state.TableTokens, state.TableJoinTokens, state.TableRevocations, state.TableZoneKeys, state.TableWorkflows:
		// No desired state reads them.
	case state.TableDiskHomes:
		// No desired state reads them, but the receipts that go with the states of the slot's machines do.
		slot := after.Slot(w.Name())
		d.copiers(slot)
		if holder := slot.GetHolder(); holder != "" {
			d.Machines[holder] = true
		}
	case state.TableZones, state.TableSecrets:
		// The caller considers them once for all rows.
	case state.TableMachines:
		if !w.Progress || d.progressMatters(before.Machine(w.Name()), after.Machine(w.Name())) {
			d.machine(w.Name())
		}
	case state.TableCluster:
		// The record is also written with each change of DNS.
		d.all = d.all || before.FeatureLevel() != after.FeatureLevel() || before.Paused(nil) != after.Paused(nil)
		d.all = d.all || !proto.Equal(before.Cluster().GetDefaultRepository(), after.Cluster().GetDefaultRepository())
	default:
		d.row(w.Row(before))
		d.row(w.Row(after))
	}
}

// row notes what depends on one version of a row.
func (d *comparison) row(row any) {
	switch row := row.(type) {
	case nil:
	case *provisionrv1.AddressClaim:
		d.claims6 = d.claims6 || strings.Contains(row.GetAddress(), ":")
		if id := row.GetMachine(); id != "" {
			d.machine(id)
		}
	case *provisionrv1.Slot:
		d.copiers(row)
		if row.GetBackup() != nil && row.GetHolder() != "" {
			d.machine(row.GetHolder())
		}
		d.slots[slotKey{row.GetPool(), row.GetIndex()}] = row.GetMetadata().GetName()
	case *provisionrv1.Pool, *provisionrv1.Revision:
		name := state.PoolOf(row)
		d.pool(name)
		d.reconfigured[name] = d.reconfigured[name] || !d.onlyResized(row)
	case *provisionrv1.WorkflowRun:
		for _, part := range state.CurrentStep(row).GetMachines() {
			// A run holds only machines that have a turn.
			if id := part.GetId(); d.is.s.Machine(id).GetStatus().GetTurn() != nil {
				d.machine(id)
			}
		}
	default:
		d.all = true
	}
}

func (d *comparison) pool(name string) {
	if d.pools[name] {
		return
	}
	d.pools[name] = true
	for m := range d.is.s.MachinesOf(name) {
		if m.GetStatus().GetVpnAddress() != "" {
			d.machine(m.GetMetadata().GetName())
		}
	}
	was, is := d.was.s.Pool(name), d.is.s.Pool(name)
	sameDraining := was.GetSpec().GetRollout().GetMustDrain() == is.GetSpec().GetRollout().GetMustDrain()
	for slot := range d.is.s.SlotsOf(name) {
		d.copiers(slot)
		if index := slot.GetIndex(); !sameDraining || state.IsMember(was, index) != state.IsMember(is, index) {
			d.slots[slotKey{name, index}] = slot.GetMetadata().GetName()
		}
	}
}

// progressMatters reports whether a [state.Write.Progress] may change a desired state. An agent's status is read only for the hold of a
// run, which needs a turn, and for a copy between two machines of a slot.
func (d *comparison) progressMatters(was, is *provisionrv1.Machine) bool {
	switch {
	case is.GetStatus().GetTurn() != nil, d.is.s.Slot(is.GetSpec().GetSlot()).GetHeir() != "":
		return true
	case was.GetStatus().GetProvenGeneration() == is.GetStatus().GetProvenGeneration():
		return false
	}
	generation := func(m *provisionrv1.Machine) uint64 { return d.is.s.PoolOf(m).GetMetadata().GetGeneration() }
	return state.Served(was) != state.Served(is) || d.is.waits(was) != d.is.waits(is) || generation(was) != generation(is)
}

// machine notes a machine, and the components in which others see it if they would show it differently.
func (d *comparison) machine(id string) {
	if d.compared[id] {
		return
	}
	d.Machines[id], d.compared[id] = true, true
	was, is := d.was.s.Machine(id), d.is.s.Machine(id)
	if is == nil {
		d.deleted = append(d.deleted, id)
	}
	d.copiers(d.is.s.Slot(is.GetSpec().GetSlot()))
	node := d.is.vpnNode(is)
	sameVpn := was.GetStatus().GetVpn() == is.GetStatus().GetVpn()
	samePublic := was.GetStatus().GetPublicAddress() == is.GetStatus().GetPublicAddress()
	otherNode := !proto.Equal(d.was.vpnNode(was), node) || node != nil && !(sameVpn && samePublic)
	reroutes := (node.GetRelay() || node.GetGateway()) && stays(was) != stays(is)
	d.all = d.all || otherNode || reroutes
	pool := cmp.Or(is, was).GetSpec().GetPool()
	if occupies(was) != occupies(is) && !slices.Equal(d.was.s.OccupiedPlaces(pool), d.is.s.OccupiedPlaces(pool)) {
		d.pool(pool)
		d.reconfigured[pool] = true
	}
	sameStanding := poolview.Serves(was) == poolview.Serves(is) && admissible(was) == admissible(is) && drains(was) == drains(is)
	if sameVpn && sameStanding && proto.Equal(memberOf(d.was.s, was), memberOf(d.is.s, is)) {
		return
	}
	for _, m := range []*provisionrv1.Machine{was, is} {
		if m != nil {
			d.slots[slotKey{m.GetSpec().GetPool(), m.GetSpec().GetIndex()}] = m.GetSpec().GetSlot()
		}
	}
}

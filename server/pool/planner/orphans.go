package planner

import (
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/loss"
)

// planOrphans plans to terminate instances that carry this cluster's tags but have no machine record. One that may have the only copy of
// a pool's data is kept until a person approves its deletion.
func (p *planner) planOrphans() {
	grace, description := OrphanGrace, "that is not on record"
	if p.Snapshot.Cluster().GetIncarnation() > 1 && p.Snapshot.LastRestore() == nil { // Servers of an earlier release have restored it.
		grace, description = max(grace, RestoredGrace), "that is not on record, perhaps because it is newer than the snapshot that was restored"
	}
	toKeep := map[string][]*provisionrv1.KeptInstance{}
	for _, key := range slices.Sorted(maps.Keys(p.Unexplained)) {
		name, id, _ := strings.Cut(key, "/")
		instance, listed := p.Listings[name].Instances[id]
		// Skip an instance that is not known to exist or that has a record after all. An instance that a restored state lacks is kept
		// until an operator deletes it.
		if !p.Listings[name].Complete || !listed || LiveRecord(p.Snapshot.Machine(id)) || p.Snapshot.KeepsInstance(id) {
			continue
		}
		approved := p.Snapshot.KeptInstance(id).GetDeleted() || p.Snapshot.UnknownInstance(id).GetDeleted()
		if !approved && loss.InstanceHasOnlyCopy(p.Snapshot, id) {
			if p.Snapshot.KeptInstance(id) == nil {
				k := &provisionrv1.KeptInstance{Id: id, Address: p.Snapshot.Machine(id).GetStatus().GetAddress()}
				if instance.Address.IsValid() {
					k.Address = instance.Address.Unmap().String()
				}
				toKeep[name] = append(toKeep[name], k)
			}
			continue
		}
		orphan := &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}}
		if brake.On(p.Snapshot, nil, nil).Stop(brake.DeleteOrphan) {
			p.record(event.OrphanFound.New(orphan,
				"provider "+name+" has a machine "+description+": it is kept while the cluster is paused"))
			continue
		}
		// A machine that was declared lost gets no grace period: its replacement may already be running.
		givenUp := p.Snapshot.Machine(id).GetStatus().GetLost() || approved
		if !givenUp && !p.due(p.Unexplained[key].Add(grace)) {
			p.record(event.OrphanFound.New(orphan,
				"provider "+name+" has a machine "+description+": it is terminated after "+grace.String()))
			continue
		}
		p.add(Action{Op: Reap, Machine: id, Provider: name, ProviderID: instance.ProviderID})
	}
	p.planKeptInstances(toKeep)
}

// planKeptInstances plans to update the lists of kept instances: to add those that were found, by provider, and to drop those that no
// longer exist.
func (p *planner) planKeptInstances(found map[string][]*provisionrv1.KeptInstance) {
	remaining, changed := map[string][]*provisionrv1.KeptInstance{}, map[string]bool{}
	for _, k := range p.Snapshot.Cluster().GetKeptInstances() {
		name := k.GetProvider()
		if _, listed := p.Listings[name].Instances[k.GetId()]; listed || !p.Listings[name].Complete {
			remaining[name] = append(remaining[name], k)
		} else {
			changed[name] = true
		}
	}
	for name := range found {
		if len(remaining[name]) < state.MaxKeptInstances {
			changed[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		all := append(remaining[name], found[name]...)
		p.add(Action{Op: Keep, Kept: &raftlogv1.KeepInstances{Provider: name, Instances: all[:min(len(all), state.MaxKeptInstances)]}})
	}
}

// keptPredecessor returns the ID of an earlier machine of m's slot that was declared lost, but has returned with the kept disks or the
// reserved address that m needs. It returns "" if there is none.
func (p *planner) keptPredecessor(ps *poolState, m *provisionrv1.Machine) string {
	wanted := m.GetSpec()
	if len(state.KeptDisks(wanted.GetHardware())) == 0 && state.PublicAddress(wanted.GetPlacement(), wanted.GetIndex()) == "" {
		return ""
	}
	for _, other := range ps.slots[wanted.GetIndex()].machines {
		id := other.GetMetadata().GetName()
		_, listed := p.Listings[wanted.GetProvider()].Instances[id]
		if listed && other.GetStatus().GetLost() && loss.InstanceHasOnlyCopy(p.Snapshot, id) {
			return id
		}
	}
	return ""
}

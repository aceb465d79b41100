package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/restored"
)

// rememberRestore starts a new comparison of the state with providers and agents.
func (a *applier) rememberRestore() {
	last := &provisionrv1.LastRestore{Id: max(a.now.AsTime().UnixNano(), a.RestoreID()+1), Previous: a.RestoreID()}
	for m := range a.Machines() {
		// The index of any other record may be one of another log.
		if v := m.GetMetadata().GetVersion(); a.Compared(m) && v.GetIncarnation() < a.version.GetIncarnation() {
			last.Index = max(last.Index, v.GetIndex())
		}
	}
	a.putLastRestore(last)
}

func (a *applier) putLastRestore(last *provisionrv1.LastRestore) {
	cluster := state.ShallowCopy(a.Cluster())
	cluster.LastRestore = last
	a.PutCluster(cluster)
}

// replaceUnknown removes the unknown instances for which drop is true, and adds others. Beyond [state.MaxMachines], instances are kept
// without being named.
func (a *applier) replaceUnknown(drop func(*provisionrv1.UnknownInstance) bool, add ...*provisionrv1.UnknownInstance) {
	last := state.ShallowCopy(a.LastRestore())
	all := append(slices.DeleteFunc(slices.Clone(last.Unknown), drop), add...)
	slices.SortStableFunc(all, func(x, y *provisionrv1.UnknownInstance) int { return cmp.Compare(x.GetId(), y.GetId()) })
	last.Unknown = all[:min(len(all), state.MaxMachines)]
	a.putLastRestore(last)
}

func (a *applier) putUnknown(u *provisionrv1.UnknownInstance) {
	a.replaceUnknown(func(other *provisionrv1.UnknownInstance) bool { return other.GetId() == u.GetId() }, u)
}

// deleteUnknown records that a person has given up an unknown instance.
func (a *applier) deleteUnknown(u *provisionrv1.UnknownInstance) {
	u = proto.CloneOf(u)
	u.Deleted = true
	a.putUnknown(u)
	a.event("MachineDeleting", fmt.Sprintf("instance %s is being deleted", u.GetId()), false, "", nil)
}

func (a *applier) checkRestore(id int64) *errs.Error {
	if id == 0 || id != a.RestoreID() {
		return errs.New(errs.Conflict, "the comparison was not made with the snapshot that was restored last")
	}
	return nil
}

// recordListing stores a provider's unknown instances, and retires the records of the machines that it no longer has.
func (a *applier) recordListing(c *raftlogv1.RecordListing) *errs.Error {
	if err := a.checkRestore(c.GetRestore()); err != nil {
		return err
	}
	name := c.GetProvider()
	if a.Provider(name) == nil {
		return rules.NotFound("provider", name)
	}
	if !a.ListedSinceRestore(name) {
		last := state.ShallowCopy(a.LastRestore())
		last.Listed = append(slices.Clone(last.Listed), name)
		a.putLastRestore(last)
	}
	var unknown []*provisionrv1.UnknownInstance
	for _, listed := range c.GetUnknown() {
		id := clip(listed.GetId(), maxName)
		u := proto.CloneOf(cmp.Or(a.UnknownInstance(id), &provisionrv1.UnknownInstance{Id: id, Provider: name}))
		if a.Unaccounted(id) && u.GetProvider() == name {
			u.Address = cmp.Or(clip(listed.GetAddress(), maxName), u.GetAddress())
			// A baking machine holds nobody's data. It is listed only so that no other machine gets its address before it is gone.
			u.Deleted = u.GetDeleted() || strings.HasPrefix(id, state.BakePrefix)
			unknown = append(unknown, u)
		}
	}
	a.replaceUnknown(func(u *provisionrv1.UnknownInstance) bool { return u.GetProvider() == name }, unknown...)
	for _, id := range c.GetGone() {
		if a.Recovering() && !a.Compared(a.Machine(id)) {
			a.retire(id, "its provider no longer has it")
		}
	}
	return nil
}

// retire ends the restored record of a machine, if there is one. It permits no deletion, so an instance that turns up is kept.
func (a *applier) retire(id, why string) {
	m, err := a.machine(id)
	if err != nil || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return
	}
	m.Status.Phase, m.Status.Reason, m.Status.Since = provisionrv1.Phase_PHASE_GONE, why, a.now
	a.putGone(m)
	a.names = true
	a.phaseEvent(m)
}

// recordComparison stores how a machine's configuration differs from the restored state. Once the machine gets desired states again,
// a comparison that arrives late changes nothing.
func (a *applier) recordComparison(c *raftlogv1.RecordComparison) *errs.Error {
	if err := a.checkRestore(c.GetComparison().GetRestore()); err != nil {
		return err
	}
	m, err := a.machine(c.GetId())
	if err != nil || !a.KeepsConfiguration(m) {
		return err
	}
	pool, status := a.Pool(m.GetSpec().GetPool()), m.Status
	if generation := c.GetGeneration(); generation != 0 {
		if generation != pool.GetMetadata().GetGeneration() {
			return errs.New(errs.Conflict, "pool %s has changed since the comparison", m.GetSpec().GetPool())
		}
		status.Release = generation
		a.joinVpn(pool, m)
	}
	status.Comparison = c.GetComparison()
	if !a.Ahead(m) && status.Agent != nil && c.GetGeneration() != 0 {
		status.Agent.PoolGeneration = c.GetGeneration()
	}
	a.Put(m)
	if !a.Ahead(m) && state.Served(m) && (c.GetGeneration() != 0 || status.GetProvenGeneration() == state.Wanted(pool, m)) {
		a.recallInitializations(m)
	}
	return nil
}

// recallInitializations records that the services of a serving machine have their data. Its agent has reported that only once, perhaps
// after the snapshot, and without the record a replacement would start with an empty database.
func (a *applier) recallInitializations(m *provisionrv1.Machine) {
	for _, service := range a.PoolOf(m).GetSpec().GetServices() {
		runs := service.GetState() != "stopped" && !service.GetMasked()
		if once := service.GetInitialize(); once != nil && once.GetOncePer() != "machine" && runs {
			// This fails only at the limit of such records, which has refused the agent's own report too.
			_ = a.initializeService(&raftlogv1.InitializeService{
				Machine: m.GetMetadata().GetName(), Service: spec.UnitName(service.GetName()), Epoch: once.GetEpoch(), Completed: true,
			})
		}
	}
}

// overruleComparisons lets the machines that are known to have a newer configuration get that of the servers. Those whose agents have
// not connected yet stay protected.
func (a *applier) overruleComparisons() {
	for m := range a.Machines() {
		if a.Ahead(m) {
			m = proto.CloneOf(m)
			m.Status.Comparison.Overruled, m.Metadata.Version = true, a.version
			if restored.SkipsToNewest(&a.Snapshot, m, m.Status.Comparison.GetDiffers()) {
				pool := a.Pool(m.GetSpec().GetPool())
				m.Status.Release = pool.GetMetadata().GetGeneration()
				a.joinVpn(pool, m)
			}
			a.Put(m)
		}
	}
}

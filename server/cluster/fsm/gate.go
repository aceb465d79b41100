package fsm

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/replay"
)

// maxAutomaticDeletions limits Cluster.AutomaticDeletions, which has one entry for each pair of pool and permission.
const maxAutomaticDeletions = 256

// permit returns an error unless permission allows the deletion that l describes. A permission is the justification for a deletion,
// such as an approved plan or an operator's command; package loss has the rules. Every deletion of a machine, disk or instance must
// pass this check before a provider is called.
func (a *applier) permit(l loss.Loss, permission provisionrv1.Permission) *errs.Error {
	refusal := l.Refusal(&a.Snapshot, permission)
	if refusal == nil {
		return nil
	}
	why := refusal.GetCause()
	if l.Machine != nil {
		// Error texts are part of the replicated state, so use a fixed text instead of the cause, which releases may reword.
		why = "nothing permits the deletion of " + l.Name
	}
	return errs.New(errs.Conflict, "%s", why).WithHint("%s", refusal.GetNext())
}

// permitLeaving checks that a machine may start draining or terminating, and records the permission in m, which the caller stores. The
// later steps of its deletion need no further permission, because it is out of service by then.
func (a *applier) permitLeaving(m *provisionrv1.Machine) *errs.Error {
	// Leaves means that the machine is already being removed.
	if err := a.refuseIfHeld(m, brake.Remove); err != nil || findings.Leaves(m) || a.Replays(replay.DeletionsNeedNoPermission) {
		return err
	}
	a.resetLastBackup(m)
	l := loss.Recorded(&a.Snapshot, m, a.now.AsTime())
	m.Status.DeletedBy = l.Permission(&a.Snapshot, a.now.AsTime())
	return a.permit(l, m.Status.DeletedBy)
}

// deleteInstance permits the deletion of a provider's instance that is not a pool's machine, such as a duplicate, an orphan, or the
// temporary machine that baked an image.
func (a *applier) deleteInstance(c *raftlogv1.DeleteInstance) *errs.Error {
	m, provider := a.Machine(c.GetId()), clip(c.GetProvider(), maxName)
	l := loss.Loss{Name: clip(c.GetId(), maxName)}
	permission := provisionrv1.Permission_PERMISSION_STRAY
	var why string
	switch onRecord := m != nil && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE; {
	// Keep is set only for a duplicate: it names the machine's other instance, which stays.
	case onRecord && c.GetKeep() == "":
		return errs.New(errs.Conflict, "instance %s is not deleted: it is machine %s", l.Name, m.GetSpec().GetSlot())
	case onRecord:
		l.Pool, l.Name = m.GetSpec().GetPool(), "a duplicate of "+m.GetSpec().GetSlot()
		why = "provider " + provider + " had launched the machine twice"
	// The instance is the temporary machine of an image build.
	case a.Bake(c.GetId()) != nil:
		permission = provisionrv1.Permission_PERMISSION_UNUSED
	case brake.DeleteOrphan.Waits(&a.Snapshot):
		return errs.New(errs.Conflict, "instance %s is not deleted while the cluster is paused", l.Name)
	case a.KeepsInstance(c.GetId()):
		return errs.New(errs.Conflict, "instance %s is not deleted: it may be newer than the restored snapshot", l.Name)
	case a.KeptInstance(c.GetId()).GetDeleted(), a.UnknownInstance(c.GetId()).GetDeleted():
		permission = provisionrv1.Permission_PERMISSION_COMMAND
	case loss.InstanceHasOnlyCopy(&a.Snapshot, c.GetId()):
		return errs.New(errs.Conflict, "instance %s is not deleted: it may have the only copy of a pool's data", l.Name)
	case m.GetStatus().GetLost():
		permission = provisionrv1.Permission_PERMISSION_COMMAND
	default:
		why = "provider " + provider + " listed it with this cluster's tags"
	}
	if err := a.permit(l, permission); err != nil {
		return err
	}
	a.recordDeletion(l.Pool, l.Name, permission, why)
	return nil
}

// recordDeletion adds a deletion to those that `status` shows, unless a person asked for it or the machine was never used.
func (a *applier) recordDeletion(pool, name string, permission provisionrv1.Permission, why string) {
	switch permission {
	case loss.None, provisionrv1.Permission_PERMISSION_PLAN, provisionrv1.Permission_PERMISSION_COMMAND, provisionrv1.Permission_PERMISSION_UNUSED:
		return
	}
	all := loss.RecentDeletions(a.Cluster(), a.now.AsTime())
	entry := &provisionrv1.AutomaticDeletion{Pool: pool, Permission: permission, First: a.now}
	if i := slices.IndexFunc(all, func(d *provisionrv1.AutomaticDeletion) bool { return d.Pool == pool && d.Permission == permission }); i >= 0 {
		entry = state.ShallowCopy(all[i])
		all = slices.Delete(all, i, i+1)
	}
	if permission == provisionrv1.Permission_PERMISSION_STRAY && slices.Contains(entry.Machines, name) {
		return // The provider's call failed, and is repeated.
	}
	entry.Machines = appendBounded(entry.Machines, name, maxNamed)
	entry.Count++
	entry.Last = a.now
	entry.Reason = clip(why, maxDetail)
	cluster := state.ShallowCopy(a.Cluster())
	cluster.AutomaticDeletions = appendBounded(all, entry, maxAutomaticDeletions)
	a.PutCluster(cluster)
}

// appendBounded returns a new list that ends with the item, and lacks the oldest items beyond the limit.
func appendBounded[T any](list []T, item T, limit int) []T {
	return append(slices.Clone(list[max(0, len(list)+1-limit):]), item)
}

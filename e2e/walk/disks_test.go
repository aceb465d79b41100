package walk

import (
	"errors"
	"path"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// releaseDisks runs `delete disk` with a slot's name, which deletes nothing but lets the slot start without its old data.
//
// It is one of the random walk's commands for kept disks, which belong to a slot such as db-1 and outlive its machines. These commands
// check that the servers never let an operator delete needed data by mistake.
func (w *walk) releaseDisks(name, flag string) error {
	_, err := w.DeleteInfra(w.ctx, &provisionrv1.DeleteInfraRequest{Kind: "disks", Name: name, Abandon: flag == "--abandon"})
	if err == nil {
		w.slot(path.Base(name)).acceptTotalLoss()
	}
	return err
}

// deleteSupersededDisks deletes the disks that a provider's audit reports as superseded, meaning that the slot's data has moved to
// newer disks.
func (w *walk) deleteSupersededDisks(at string) error {
	return w.deleteDisks(at, func(e *provisionrv1.AuditEntry) bool { return strings.Contains(e.State, "superseded") })
}

// deleteAllDisks tries to delete every kept disk at a provider, whatever its slot is doing.
func (w *walk) deleteAllDisks(at string) error {
	return w.deleteDisks(at, func(*provisionrv1.AuditEntry) bool { return true })
}

func (w *walk) deleteDisks(at string, chosen func(*provisionrv1.AuditEntry) bool) error {
	audit, err := w.AuditProvider(w.ctx, &provisionrv1.AuditProviderRequest{Name: at})
	if err != nil {
		return err
	}
	kept, err := provider.KeptDisks(w.ctx, w.Providers[at], "")
	for _, k := range kept {
		if slices.ContainsFunc(audit.Entries, func(e *provisionrv1.AuditEntry) bool { return e.ProviderId == at+"/"+k.Id && chosen(e) }) {
			err = errors.Join(err, w.deleteDisk(at, k))
		}
	}
	return err
}

// deleteDisk plans and deletes a kept disk. It fails the test if the disk has the only copy of a slot's latest data and either the plan
// called it superseded or the slot is still in its pool.
func (w *walk) deleteDisk(at string, k *provisionrv1.KeptDisk) error {
	name := at + "/" + k.Id
	plan, err := w.Plan(w.ctx, &provisionrv1.PlanRequest{Deletions: []*provisionrv1.Deletion{{Kind: "Disk", Name: name}}})
	if err != nil {
		return err
	}
	change := plan.Changes[0]
	_, err = w.DeleteInfra(w.ctx, &provisionrv1.DeleteInfraRequest{Kind: "disks", Name: name, Fingerprint: change.Fingerprint})
	key := diskKey(at, k.Slot, k.Set, k.Number)
	d := w.disks[key]
	if err != nil || d == nil {
		return err
	}
	w.log("  ! %s", change.Losses[0])
	w.count("seen", "deleted kept disks")
	poolName, index := state.SplitSlot(k.Slot)
	pool := w.Read().Pool(poolName)
	stays := state.Stays(pool, index) && pool.GetMetadata().GetDeleted() == nil
	switch superseded := strings.Contains(change.Losses[0], "superseded"); {
	case superseded && w.isOnlyCopy(d):
		w.fail("the only copy is called superseded", "%s: %v", k.Slot, d)
	case stays && w.isOnlyCopy(d):
		w.fail("a disk that its slot needs is deleted", "%s: %v", k.Slot, d)
	case !superseded && !stays && d.stamp > 0:
		w.slot(k.Slot).volumes[d.label].mayBeLost = true
	}
	delete(w.disks, key)
	return nil
}

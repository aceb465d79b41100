package plan

import (
	"cmp"

	"github.com/provisionr/provisionr/internal/status/lockfile"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// lockFields returns the differences between the package locks (the pinned package versions) of two revisions of a pool: one entry for
// the lock's ID, and one for each package whose version changes.
func lockFields(snapshot *state.Snapshot, from, to *provisionrv1.Revision) []*provisionrv1.FieldChange {
	was, is := snapshot.Lock(from.GetPackageLock()), snapshot.Lock(to.GetPackageLock())
	if is == nil || was.GetId() == is.GetId() {
		return nil
	}
	fields := []*provisionrv1.FieldChange{{Path: "lock", Before: was.GetId(), After: is.GetId()}}
	oldPool := snapshot.PoolAt(snapshot.Pool(from.GetPool()), from.GetGeneration())
	if was = cmp.Or(was, snapshot.PreviousLock(oldPool)); was == nil {
		return fields // Only the machines know which versions they have.
	}
	for _, change := range lockfile.Diff(was, is) {
		field := &provisionrv1.FieldChange{Path: "lock[" + change.Name + "]", Before: change.Before, After: change.After}
		if change.Security {
			field.After += " (security)"
		}
		fields = append(fields, field)
	}
	return fields
}

// describeLock says what a change means for a pool's package lock. before is nil for a new pool.
func (r *Plan) describeLock(before *provisionrv1.Pool, c *provisionrv1.Change) {
	if r.Refused != nil {
		return
	}
	after, warnings := r.After.Pool(c.Name), (*lineList)(&c.Warnings)
	wasLocked, isLocked := state.Locked(before.GetSpec()), state.Locked(after.GetSpec())
	// Existing machines, including those that a static provider adopts, may already upgrade their packages automatically.
	hasOwnUpgrades := r.Before.HasMachines(c.Name) || r.After.Provider(state.ProviderFor(after, 1)).GetSpec().GetStatic() != nil
	if isLocked && !wasLocked && hasOwnUpgrades && after.GetSpec().GetOsPolicy().GetUnattendedUpgrades() == "" {
		warnings.add("the lock turns off the machines' own automatic upgrades: run `provisionr lock update %s`, or set osPolicy.unattendedUpgrades", c.Name)
	}
	switch {
	case wasLocked && !isLocked:
		warnings.add("the packages are no longer locked: machines keep their versions, and new ones install what the repositories offer")
	case r.After.LockPending(after):
		r.describePendingLock(before, after, c)
	case isLocked && !wasLocked && r.Before.HasMachines(c.Name):
		warnings.add("packages are upgraded or downgraded to the versions of the lock: `provisionr plan --machines` lists them")
	}
}

// describePendingLock describes a change that needs a new package lock. The plan cannot list the versions, because one of the pool's
// machines resolves them only after the apply.
func (r *Plan) describePendingLock(before, after *provisionrv1.Pool, c *provisionrv1.Change) {
	outlook, interruptions := (*lineList)(&c.Outlook), (*lineList)(&OverviewOf(c).Interruptions)
	switch {
	case !r.Before.HasMachines(c.Name):
		outlook.add("the first machine resolves the packages, and every later one gets the same versions")
	// At most the size or the protection changes, which does not affect the packages.
	case !reconfigured(r.Before, r.After, c.Name):
	case !state.SamePlatform(before.GetSpec(), after.GetSpec()):
		c.Warnings = append(c.Warnings, "only a machine with the new operating system and architecture can resolve the packages, "+
			"so the first replacement begins before it is known whether they can be installed")
	case !state.SameAptSettings(before.GetSpec(), after.GetSpec()) && r.keepsSettingsUntilDeleted(after):
		c.Warnings = append(c.Warnings, "the rollout will wait, because the packages need the new files below /etc/apt, which the present "+
			"machines do not get with this change: apply those files first, and then the rest")
	case state.Locked(before.GetSpec()):
		outlook.add("the packages are resolved again before the rollout begins; locked versions stay unless the change needs others")
		interruptions.add("if the new lock changes a package that a service uses, that service may restart in its machine's turn")
	default:
		outlook.add("the versions that one machine has now are locked; those that no repository offers any more may be upgraded")
		interruptions.add("a machine with other versions is upgraded or downgraded to the lock in its turn, which may restart its services")
	}
}

// keepsSettingsUntilDeleted reports whether the pool has a machine that will never receive the new generation and that must be deleted
// before its replacement is launched.
func (r *Plan) keepsSettingsUntilDeleted(pool *provisionrv1.Pool) bool {
	for m := range r.After.MachinesOf(pool.GetMetadata().GetName()) {
		staysBehind := state.Living(m) && r.After.GenerationOn(pool, m) != pool.GetMetadata().GetGeneration()
		if staysBehind && decide(r.After, pool, m).Order == replace.DeleteFirst {
			return true
		}
	}
	return false
}

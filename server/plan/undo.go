package plan

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// NotUndone lists the effects that rolling a pool back to an earlier revision cannot revert, such as installed packages. It considers
// every later generation, because even a failed one may have reached a machine. It omits grown disks, replaced machines and files with
// ifMissing, because every plan already reports them.
func NotUndone(snapshot *state.Snapshot, p *provisionrv1.Pool, to *provisionrv1.Revision) (notes []string) {
	var notReverted lineList
	for _, r := range snapshot.RevisionsOf(p) {
		if r.GetGeneration() > to.GetGeneration() {
			// A revision whose package lock was never resolved has installed no packages.
			if unresolved := state.Locked(r.GetSpec()) && r.GetPackageLock() == ""; !unresolved {
				notReverted.addUnrevertedPackages(r.GetSpec(), to.GetSpec())
			}
			notReverted.addUnrevertedScripts(r, to)
			notReverted.addUnrevertedSettings(r.GetSpec(), to.GetSpec())
		}
	}
	if snapshot.LockOf(p) != nil && !state.Locked(to.GetSpec()) {
		notReverted.add("packages keep the versions of the lock, because revision %d has none to return to", to.GetGeneration())
	}
	for _, name := range slices.Sorted(maps.Keys(to.GetSecrets())) {
		if revision := to.GetSecrets()[name]; snapshot.SecretAt(name, revision) == nil {
			notReverted.add("revision %d of secret %s is no longer kept, so the pool gets the current value", revision, name)
		}
	}
	asObject := func(s *provisionrv1.PoolSpec) *provisionrv1.Object {
		return state.ObjectOf(&provisionrv1.Pool{Spec: s})
	}
	// Reverted is the spec that an undo really applies. It keeps some current settings, such as the size.
	for _, f := range spec.Diff(asObject(to.GetSpec()), asObject(state.Reverted(p.GetSpec(), to.GetSpec()))) {
		notReverted.add("%s stays as it is now", f.GetPath())
	}
	for _, line := range distinct(notReverted) {
		notes = append(notes, "not undone: "+line)
	}
	return notes
}

// automaticUndo returns the pool as it would be after an automatic rollback (rollout.onFailure: undo), or nil if there would be no
// rollback. The rollback may also revert changes that precede this one.
func (r *Plan) automaticUndo(pool *provisionrv1.Pool) *provisionrv1.Pool {
	if pool.GetSpec().GetRollout().GetOnFailure() != "undo" {
		return nil
	}
	if to := r.After.RollbackTarget(pool); to != nil {
		return r.After.PoolAt(pool, to.GetGeneration())
	}
	return nil
}

// describeUndo warns if an automatic rollback from pool to undone would replace a machine that slot n may have by then. holder is the
// slot's present machine, or nil.
func (r *Plan) describeUndo(pool, undone *provisionrv1.Pool, n uint32, holder *provisionrv1.Machine, say slotReporter, c *provisionrv1.Change) {
	possible := []*provisionrv1.Machine{cmp.Or(replace.Successor(r.After, pool, n), holder)}
	// The rollout may fill the slot, or replace its machine, before it fails elsewhere.
	if holder == nil || decide(r.After, pool, holder).Differs != "" {
		possible = append(possible, replace.ForEmptySlot(r.After, pool, pool.GetMetadata().GetGeneration(), n))
	}
	for _, m := range possible {
		if m == nil {
			continue
		}
		if back := decide(r.After, undone, m); back.Differs != "" {
			say(&c.Warnings, "if the rollout fails, rollout.onFailure returns to revision %d: SLOTS would be replaced because %s, and %s",
				undone.GetMetadata().GetGeneration(), back.Differs, back.Lost()+back.Surprises())
		}
	}
}

// addUnrevertedPackages lists the packages that a rollback does not restore. Here and below, from is the version that is abandoned, and
// to is the earlier version that the pool returns to.
func (l *lineList) addUnrevertedPackages(from, to *provisionrv1.PoolSpec) {
	wanted := byKey(to.GetPackages(), (*provisionrv1.Package).GetName)
	for _, p := range from.GetPackages() {
		switch back := wanted[p.Name]; {
		case back == nil && p.Absent:
			l.add("package %s stays removed (list it to install it again)", p.Name)
		case back == nil:
			l.add("package %s stays installed (list it with `absent: true` to remove it)", p.Name)
		case back.Absent, back.Version != "", state.Locked(to): // The earlier spec determines the result.
		case p.Absent:
			l.add("package %s comes back in its newest version (give it a `version` to get the earlier one)", p.Name)
		// The abandoned spec may have changed the version: it pinned one, named a repository, or lifted an apt hold. The earlier spec
		// names no version to return to.
		case p.Version != "", p.Repository != "" && back.Repository == "", back.Hold && !p.Hold:
			l.add("package %s keeps its installed version (give it a `version` to get the earlier one)", p.Name)
		}
	}
}

// addUnrevertedScripts lists the commands and timers that may have run because of the revision from. A rollback does not revert their effects.
func (l *lineList) addUnrevertedScripts(from, to *provisionrv1.Revision) {
	was, is := from.GetSpec(), to.GetSpec()
	sameValues := len(state.ChangedSecrets(from, to)) == 0 && maps.Equal(was.GetVariables(), is.GetVariables()) &&
		maps.Equal(was.GetStructuredVariables(), is.GetStructuredVariables()) && maps.Equal(was.GetVariableTypes(), is.GetVariableTypes())
	rendered := func(input proto.Message) bool {
		f, _ := input.(*provisionrv1.File)
		return f.GetTemplate() != "" || f.GetSecret() != "" || f.GetRender()
	}
	commands := byKey(is.GetCommands(), (*provisionrv1.Command).GetName)
	for _, c := range was.GetCommands() {
		same := proto.Equal(c, commands[c.Name]) && slices.EqualFunc(watchedEntries(was, c), watchedEntries(is, c), proto.Equal)
		readsValues := c.Render || slices.ContainsFunc(watchedEntries(was, c), rendered)
		if !same || (readsValues && !sameValues) {
			l.add("what command %s did, where it ran", c.Name)
		}
	}
	timers := byKey(is.GetTimers(), (*provisionrv1.Timer).GetName)
	for _, t := range was.GetTimers() {
		if !proto.Equal(t, timers[t.Name]) || (t.Render && !sameValues) {
			l.add("what timer %s did, where it ran", t.Name)
		}
	}
}

// addUnrevertedSettings lists the services, files, accounts, groups and OS policies that the spec from changed and that a rollback does not
// restore.
func (l *lineList) addUnrevertedSettings(from, to *provisionrv1.PoolSpec) {
	services := byKey(to.GetServices(), (*provisionrv1.Service).GetName)
	for _, s := range from.GetServices() {
		if services[s.Name] == nil && s.Content == nil {
			l.add("service %s stays running or stopped as it is now (list it with a `state` to change that)", s.Name)
		}
		if s.Initialize != nil && !proto.Equal(s.Initialize, services[s.Name].GetInitialize()) {
			l.add("service %s keeps its data in %s", s.Name, s.Initialize.GetCreates())
		}
	}
	for _, f := range difference(from.GetFiles(), to.GetFiles(), fileKey) {
		if f.Absent && !spec.IsPart(f) {
			l.add("file %s stays deleted if it was a directory or larger than 1 MiB", f.Path)
		}
	}
	for _, u := range difference(from.GetUsers(), to.GetUsers(), (*provisionrv1.UserAccount).GetName) {
		if u.Absent {
			l.add("account %s stays deleted", u.Name)
		}
	}
	for _, g := range difference(from.GetGroups(), to.GetGroups(), (*provisionrv1.Group).GetName) {
		if g.Absent {
			l.add("group %s stays deleted", g.Name)
		}
	}
	was, is := from.GetOsPolicy(), to.GetOsPolicy()
	upgrades := was.GetUnattendedUpgrades()
	upgradesEnabled := upgrades != "" && upgrades != "off"
	if upgradesEnabled && upgrades != is.GetUnattendedUpgrades() && !state.Locked(to) {
		l.add("automatic upgrades stay installed")
	}
	if was.GetSelinux() != "" && is.GetSelinux() == "" {
		l.add("SELinux keeps its mode (set osPolicy.selinux to change it)")
	}
}

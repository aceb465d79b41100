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

// NotUndone tells what a pool's return to a revision cannot take back. Every generation since counts, because even one that failed may
// have reached a machine. Every plan tells of grown disks, replaced machines and files with ifMissing, so they are left out.
func NotUndone(snapshot *state.Snapshot, p *provisionrv1.Pool, to *provisionrv1.Revision) (notes []string) {
	var left listing
	for _, r := range snapshot.RevisionsOf(p) {
		if r.GetGeneration() > to.GetGeneration() {
			if unresolved := state.Locked(r.GetSpec()) && r.GetPackageLock() == ""; !unresolved {
				left.packagesLeft(r.GetSpec(), to.GetSpec())
			}
			left.workLeft(r, to)
			left.systemLeft(r.GetSpec(), to.GetSpec())
		}
	}
	if snapshot.LockOf(p) != nil && !state.Locked(to.GetSpec()) {
		left.add("packages keep the versions of the lock, because revision %d has none to return to", to.GetGeneration())
	}
	for _, name := range slices.Sorted(maps.Keys(to.GetSecrets())) {
		if revision := to.GetSecrets()[name]; snapshot.SecretAt(name, revision) == nil {
			left.add("revision %d of secret %s is no longer kept, so the pool gets the current value", revision, name)
		}
	}
	as := func(s *provisionrv1.PoolSpec) *provisionrv1.Object {
		return state.ObjectOf(&provisionrv1.Pool{Spec: s})
	}
	for _, f := range spec.Diff(as(to.GetSpec()), as(state.Reverted(p.GetSpec(), to.GetSpec()))) {
		left.add("%s stays as it is now", f.GetPath())
	}
	for _, line := range distinct(left) {
		notes = append(notes, "not undone: "+line)
	}
	return notes
}

// automaticUndo returns the pool as an undo that asks nobody would make it, or nil. It may go back further than the change at hand.
func (r *Plan) automaticUndo(pool *provisionrv1.Pool) *provisionrv1.Pool {
	if pool.GetSpec().GetRollout().GetOnFailure() != "undo" {
		return nil
	}
	if to := r.After.RollbackTarget(pool); to != nil {
		return r.After.PoolAt(pool, to.GetGeneration())
	}
	return nil
}

// describeUndo warns if the return to undone would replace a slot's machine.
func (r *Plan) describeUndo(pool, undone *provisionrv1.Pool, o outcome, say sayer, c *provisionrv1.Change) {
	m := cmp.Or(replace.Successor(r.After, pool, o.To.GetIndex()), o.machine)
	if m == nil {
		return
	}
	if back := decide(r.After, undone, m); back.Differs != "" {
		say(&c.Warnings, "if the rollout fails, rollout.onFailure returns to revision %d: SLOTS would be replaced because %s, and %s",
			undone.GetMetadata().GetGeneration(), back.Differs, back.Lost())
	}
}

// packagesLeft lists the packages that a return from one spec to another leaves as they are.
func (l *listing) packagesLeft(from, to *provisionrv1.PoolSpec) {
	wanted := byKey(to.GetPackages(), (*provisionrv1.Package).GetName)
	for _, p := range from.GetPackages() {
		switch back := wanted[p.Name]; {
		case back == nil && p.Absent:
			l.add("package %s stays removed (list it to install it again)", p.Name)
		case back == nil:
			l.add("package %s stays installed (list it with `absent: true` to remove it)", p.Name)
		case back.Absent, back.Version != "", state.Locked(to):
		case p.Absent:
			l.add("package %s comes back in its newest version (give it a `version` to get the earlier one)", p.Name)
		case p.Version != "", p.Repository != "" && back.Repository == "", back.Hold && !p.Hold:
			l.add("package %s keeps its installed version (give it a `version` to get the earlier one)", p.Name)
		}
	}
}

// workLeft lists the scripts that may have run because of one revision, and whose work outlasts a return to another.
func (l *listing) workLeft(from, to *provisionrv1.Revision) {
	was, is := from.GetSpec(), to.GetSpec()
	sameValues := len(state.ChangedSecrets(from, to)) == 0 && maps.Equal(was.GetVariables(), is.GetVariables()) &&
		maps.Equal(was.GetStructuredVariables(), is.GetStructuredVariables())
	rendered := func(input proto.Message) bool {
		f, _ := input.(*provisionrv1.File)
		return f.GetTemplate() != "" || f.GetSecret() != "" || f.GetRender()
	}
	commands := byKey(is.GetCommands(), (*provisionrv1.Command).GetName)
	for _, c := range was.GetCommands() {
		same := proto.Equal(c, commands[c.Name]) && slices.EqualFunc(inputs(was, c), inputs(is, c), proto.Equal)
		readsValues := c.Render || slices.ContainsFunc(inputs(was, c), rendered)
		if !same || readsValues && !sameValues {
			l.add("what command %s did, where it ran", c.Name)
		}
	}
	timers := byKey(is.GetTimers(), (*provisionrv1.Timer).GetName)
	for _, t := range was.GetTimers() {
		if !proto.Equal(t, timers[t.Name]) || t.Render && !sameValues {
			l.add("what timer %s did, where it ran", t.Name)
		}
	}
}

// systemLeft lists the other things of which one spec says something, and which another leaves as it finds them.
func (l *listing) systemLeft(from, to *provisionrv1.PoolSpec) {
	services := byKey(to.GetServices(), (*provisionrv1.Service).GetName)
	for _, s := range from.GetServices() {
		if services[s.Name] == nil && s.Content == nil {
			l.add("service %s stays running or stopped as it is now (list it with a `state` to change that)", s.Name)
		}
		if s.Initialize != nil && !proto.Equal(s.Initialize, services[s.Name].GetInitialize()) {
			l.add("service %s keeps its data in %s", s.Name, s.Initialize.GetCreates())
		}
	}
	for _, f := range missing(from.GetFiles(), to.GetFiles(), fileKey) {
		if f.Absent && !spec.IsPart(f) {
			l.add("file %s stays deleted if it was a directory or larger than 1 MiB", f.Path)
		}
	}
	for _, u := range missing(from.GetUsers(), to.GetUsers(), (*provisionrv1.UserAccount).GetName) {
		if u.Absent {
			l.add("account %s stays deleted", u.Name)
		}
	}
	for _, g := range missing(from.GetGroups(), to.GetGroups(), (*provisionrv1.Group).GetName) {
		if g.Absent {
			l.add("group %s stays deleted", g.Name)
		}
	}
	was, is := from.GetOsPolicy(), to.GetOsPolicy()
	if upgrades := was.GetUnattendedUpgrades(); upgrades != is.GetUnattendedUpgrades() && upgrades != "" && upgrades != "off" && !state.Locked(to) {
		l.add("automatic upgrades stay installed")
	}
	if was.GetSelinux() != "" && is.GetSelinux() == "" {
		l.add("SELinux keeps its mode (set osPolicy.selinux to change it)")
	}
}

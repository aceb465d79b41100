package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/lint"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/routes"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/replace"
)

// consequences describes how a pool change affects its machines, and reports whether any come or go. The future state determines which
// are removed.
func (r *Plan) consequences(before, after *provisionrv1.Pool, c *provisionrv1.Change) (turnover bool) {
	snapshot, future := r.Before, r.After
	name := after.GetMetadata().GetName()
	then := future.Pool(name)
	if r.Refused != nil {
		then = after
	}
	respecified := before != nil && reconfigured(snapshot, future, name)
	var replaced, deleted, converged int
	said := bySlots{slots: map[sentence][]string{}}
	lines, lost := (*listing)(&c.Machines), (*listing)(&c.Losses)
	r.consentsOf(name) // Even if it names no loss, the plan takes the place of earlier ones.
	outcomes := r.outcomes(then)
	for _, o := range outcomes {
		switch {
		case !o.stays:
		case o.machine == nil, o.Differs == "" && leaving(o.machine):
			lines.add("create %s", o.slot)
			if state.Served(o.machine) {
				said.of(o.slot)(&c.Warnings, "it is too late to keep SLOTS: the deletion has begun, and %s", o.Lost())
			}
			turnover = true
		case o.Differs != "":
			lines.add("replace %s", o.slot)
			turnover = true
			if o.was.Differs == "" {
				r.loseMachine(MachineReplaced, o.machine)
			}
			lost.add("%s", loss.Of(then, o.machine, o.Decision))
			r.consent(loss.Replace, o)
			r.describeOutage(then, o, said.of(o.slot), c)
			if !o.Adopted {
				r.wiped[name] = append(r.wiped[name], o.slot)
			}
			if !o.Misplaced && !o.Adopted {
				replaced++
			} else if o.Misplaced && o.machine.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_PENDING {
				r.describeMove(then, o, said.of(o.slot), c)
			}
		case respecified:
			lines.add("converge %s", o.slot)
			converged++
		}
	}
	undone := r.automaticUndo(then)
	for _, o := range outcomes {
		r.describeDisks(then, o, said.of(o.slot), c)
		if o.stays {
			r.describeInterim(then, o.To.GetIndex(), &said, c)
			r.describeSetBack(then, o, said.of(o.slot), c)
			r.describeRequestedReplacement(o, said.of(o.slot), c)
		}
		if o.stays && undone != nil {
			r.describeUndo(then, undone, o, said.of(o.slot), c)
		}
		if !o.stays && o.machine != nil && (state.Stays(before, o.machine.GetSpec().GetIndex()) || !leaving(o.machine)) {
			r.deleteMachine(then, o.machine, said.of(o.slot), c)
			r.consent(loss.Remove, o)
			turnover = true
			if !o.Adopted {
				deleted++
			}
		}
		replacement := snapshot.Machine(snapshot.Slot(o.slot).GetHeir())
		if replacement == nil || leaving(replacement) {
			continue
		}
		if end := decide(future, then, replacement); !o.stays || end.Differs != "" {
			lines.add("delete the replacement of %s", o.slot)
			r.loseMachine(ReplacementDeleted, replacement)
			if o.stays && replace.Interim(future, then, o.To.GetIndex()) != nil {
				said.of(o.slot)(&c.Warnings, "the replacement of SLOTS may still take over before the waves bring this change")
			}
			lost.add("the replacement of %s at provider %s is deleted before it takes over, and %s",
				o.slot, replacement.GetSpec().GetProvider(), end.Lost())
		}
	}
	for n := range then.GetSpec().GetScaling().GetMax() {
		if !state.Stays(then, n+1) {
			r.describeInterim(then, n+1, &said, c) // Scaling adds it without a plan.
		}
	}
	said.write()
	describeProviders(future, then, c)
	if respecified && future.Paused(then) {
		c.Outlook = append(c.Outlook, "the pool is paused: its machines get this after `provisionr rollout resume`, "+
			"but its DNS names, its new roles and new entries of its cloud firewall apply at once")
	}
	if open, next := rollout.Within(then.GetSpec().GetRollout().GetWindows(), r.Now); respecified && !open {
		c.Warnings = append(c.Warnings, "the maintenance window is closed: restarts and replacements of working machines wait until "+
			next.Format(time.RFC3339))
	}
	if deleted > 0 && state.Protected(then) {
		c.Warnings = append(c.Warnings, fmt.Sprintf("the pool is still shrinking, which now waits for `provisionr unprotect %s`", name))
	} else if deleted > 0 {
		c.Warnings = append(c.Warnings, detail(c, "this deletes "+text.Count(deleted, "machine")+", with all data that is not on kept disks"))
	}
	if replaced > 0 {
		c.Warnings = append(c.Warnings, detail(c, "the change cannot be made in place: it replaces "+text.Count(replaced, "machine")+
			", with all data that is not on kept disks"))
	}
	if converged > 0 && r.Undo == nil { // An undo has its own list of what stays.
		c.Warnings = append(c.Warnings, droppedPackages(before.GetSpec(), after.GetSpec())...)
	}
	r.warnOfSpec(before, after, c)
	return turnover
}

// warnOfSpec adds the warnings about a pool's spec that do not depend on its machines.
func (r *Plan) warnOfSpec(before, after *provisionrv1.Pool, c *provisionrv1.Change) {
	if after.GetSpec().GetRollout().GetMustDrain() && len(r.After.BeforeLeaving(c.Name)) == 0 {
		c.Warnings = append(c.Warnings, "rollout.mustDrain protects nothing until a workflow has the trigger MachineDraining for this pool")
	}
	if before == nil && after.GetSpec().GetSize() == 0 && after.GetSpec().GetScaling() == nil {
		c.Warnings = append(c.Warnings, fmt.Sprintf("the pool has no machines: set spec.size or run `provisionr scale %s SIZE`", c.Name))
	}
	c.Warnings = append(c.Warnings, unwritten(before.GetSpec().GetFiles(), after.GetSpec().GetFiles())...)
	for _, slot := range unknownMachines(r.After, after) {
		c.Warnings = append(c.Warnings, fmt.Sprintf("firewall rules refer to machine:%s, which does not exist: that entry matches nothing until it does", slot))
	}
	for _, secret := range state.SecretsOf(after) {
		if r.Before.Secret(secret) == nil {
			c.Warnings = append(c.Warnings, fmt.Sprintf("secret %s does not exist yet: files that use it fail until you run `provisionr secret set %s`", secret, secret))
		}
	}
	c.Warnings = append(c.Warnings, lint.Pool(after.GetSpec())...)
	containers := func(provider string) bool { return spec.Traits(r.After.Provider(provider)).GetSharedKernel() }
	if slices.ContainsFunc(spec.Providers(after.GetSpec()), containers) {
		c.Warnings = append(c.Warnings, lint.InContainer(after.GetSpec())...)
	}
	c.Warnings = append(c.Warnings, meshLimitWarnings(r.After, after.GetSpec().GetVpn().GetName())...)
}

// leaving reports whether a machine goes whatever its pool's spec becomes.
func leaving(m *provisionrv1.Machine) bool {
	phase := m.GetStatus().GetPhase()
	return phase == provisionrv1.Phase_PHASE_DRAINING || phase == provisionrv1.Phase_PHASE_TERMINATING
}

// reconfigured reports whether a pool gets a generation that changes more than its size and its protection.
func reconfigured(snapshot, future *state.Snapshot, pool string) bool {
	// The future has the present revision too, and says which secrets and settings it used.
	was, is := state.ShallowCopy(future.CurrentRevision(snapshot.Pool(pool))), future.CurrentRevision(future.Pool(pool))
	was.Spec = spec.WithProtection(was.GetSpec(), is.GetSpec().GetSafety().GetProtect())
	return !state.SameButForSize(was, is)
}

func (r *Plan) deleteMachine(pool *provisionrv1.Pool, m *provisionrv1.Machine, say sayer, c *provisionrv1.Change) {
	r.loseMachine(MachineDeleted, m)
	c.Machines = append(c.Machines, "delete "+m.GetSpec().GetSlot())
	decision, services := replace.Of(r.Before, m, r.Now), servicesOf(r.Before.Pool(c.Name))
	c.Losses = append(c.Losses, loss.Of(pool, m, decision).String())
	if decision.Adopted {
		say(&OverviewOf(c).Interruptions, "this does not stop %s on SLOTS, but the pool's names no longer lead there", services)
		return
	}
	r.wiped[c.Name] = append(r.wiped[c.Name], m.GetSpec().GetSlot())
	say(&OverviewOf(c).Interruptions, "this stops %s on SLOTS for good", services)
	if decision.From != "" && len(state.KeptDisks(m.GetSpec().GetHardware())) > 0 {
		list := &c.Outlook
		if pool != nil && !state.Names(pool, decision.From) {
			list = &c.Moves // The rest of the pool leaves its disks there too, so one sentence names all.
		}
		say(list, disksRemain, decision.From)
	}
}

// unknownMachines returns the machines that a pool's firewall refers to and that no pool will have.
func unknownMachines(future *state.Snapshot, pool *provisionrv1.Pool) (names []string) {
	f, err := firewall.Parse(pool.GetSpec().GetFirewall())
	if err != nil {
		return nil // Validation reports the error.
	}
	for _, r := range slices.Concat(f.Rules, f.Egress) {
		for _, s := range r.From {
			if s.Kind == firewall.Machine && future.Slot(s.Name) == nil && !slices.Contains(names, s.Name) {
				names = append(names, s.Name)
			}
		}
	}
	return names
}

// meshLimitWarnings warns if a VPN without relays is beyond its mesh limit.
func meshLimitWarnings(future *state.Snapshot, name string) []string {
	vpn := future.Vpn(name)
	if vpn == nil {
		return nil
	}
	machines, relays := routes.Members(future, name)
	limit := cmp.Or(vpn.GetSpec().GetMeshLimit(), state.DefaultVpnMeshLimit)
	if len(relays) > 0 || machines <= limit {
		return nil
	}
	return []string{fmt.Sprintf("vpn %s would have %d machines, more than its meshLimit of %d, and no relay: each new machine reconfigures "+
		"all others. Set vpn: {name: %[1]s, relay: true} on a pool that all machines can reach", name, machines, limit)}
}

package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/spec"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/waveplan"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// move is the machines that leave one place for the same other.
type move struct {
	from, to state.Place
	machines []*provisionrv1.Machine
}

// describeMoves says what becomes of the machines, ordered by slot, that a pool's new spec takes to another provider or network.
func describeMoves(future *state.Snapshot, pool *provisionrv1.Pool, movers []*provisionrv1.Machine, c *provisionrv1.Change) {
	if len(movers) == 0 {
		return
	}
	places := byKey(future.NamedPlaces(pool), func(at state.Place) string { return at.Provider })
	var moves []*move
	for _, m := range movers {
		from, to := state.PlaceOf(m), places[state.Destination(pool, m)]
		i := slices.IndexFunc(moves, func(v *move) bool { return v.from == from && v.to == to })
		if i < 0 {
			i, moves = len(moves), append(moves, &move{from: from, to: to})
		}
		moves[i].machines = append(moves[i].machines, m)
	}
	lines, lost := (*listing)(&c.Moves), (*listing)(&c.Losses)
	for _, v := range moves {
		v.describeWay(pool, lines)
	}
	lines.add("names stay, and addresses change; %s", orderOf(pool))
	for _, v := range moves {
		v.describeTurns(pool, lines)
		v.describeDisks(pool, lines, lost)
		v.warnOfSmallerDisks(pool, (*listing)(&c.Warnings))
		v.describeAddresses(pool, lost)
		if _, stays := places[v.from.Provider]; !stays && spec.Cloud(future.Provider(v.from.Provider)) {
			lines.add("the pool's firewall group at %s, if it has one, is deleted with its last machine there", v.from.Provider)
		}
	}
	c.Moves = distinct(c.Moves)
}

func slotsOf(machines []*provisionrv1.Machine) string {
	names := make([]string, len(machines))
	for i, m := range machines {
		names[i] = m.GetSpec().GetSlot()
	}
	return text.Few(names)
}

func (v *move) describeWay(pool *provisionrv1.Pool, lines *listing) {
	why := ""
	switch {
	case v.from.Provider == v.to.Provider:
	case state.Names(pool, v.from.Provider):
		why = ", because slots are spread by their number; with providerPolicy: fallback they would stay"
	case state.FallsBack(pool) && len(pool.GetSpec().GetProviders()) > 1:
		why = ", or to the next provider that has capacity"
	}
	lines.add("%s: from %s to %s%s", slotsOf(v.machines), v.from, v.to, why)
}

// orderOf says in which order a pool's slots get a change.
func orderOf(pool *provisionrv1.Pool) string {
	policy, order := pool.GetSpec().GetRollout(), "the slots go by number"
	if len(policy.GetLast()) > 0 {
		order += ", but those that rollout.last picks go last"
	}
	if waves := waveplan.Count(policy.GetWaves(), int(pool.GetSpec().GetSize())); waves > 1 && state.Wanted(pool, nil) != pool.GetMetadata().GetGeneration() {
		order += fmt.Sprintf(", in %d waves", waves)
		if policy.GetPause() {
			order += ", with a pause after the first"
		}
	}
	return order
}

// heirOf returns what is known of the machine that will replace one of the move's.
func (v *move) heirOf(pool *provisionrv1.Pool) *provisionrv1.Machine {
	return &provisionrv1.Machine{Spec: &provisionrv1.MachineSpec{
		Provider: v.to.Provider, Network: v.to.Network, Hardware: spec.At(pool.GetSpec(), v.to.Provider).GetHardware(),
	}}
}

// describeTurns says whether a new machine comes before the old one goes.
func (v *move) describeTurns(pool *provisionrv1.Pool, lines *listing) {
	m := v.machines[0]
	surge := state.MoveSurge(pool, m)
	if surge == 0 {
		why := "safety.maxSurge is 0"
		if state.HoldsExclusives(state.At(pool, v.to.Provider), m) {
			why = "that needs its kept disks or reserved address"
		}
		lines.add("each machine is deleted before its replacement starts, %d at a time, because %s", max(1, state.MaxUnavailable(pool)), why)
		return
	}
	lines.add("each replacement starts before the old machine goes, with at most %s", text.Count(surge, "extra machine"))
	if state.StandsBy(pool, m, v.heirOf(pool)) {
		lines.add("in a slot's turn, its services stop on the old machine before they start on the new one")
	}
}

// describeDisks says what becomes of kept disks. Root disks and other data disks go with their machines, as in any replacement.
func (v *move) describeDisks(pool *provisionrv1.Pool, lines, lost *listing) {
	having := func(has func(*provisionrv1.Hardware) bool) []*provisionrv1.Machine {
		return slices.DeleteFunc(slices.Clone(v.machines), func(m *provisionrv1.Machine) bool { return !has(m.GetSpec().GetHardware()) })
	}
	withData := having(func(h *provisionrv1.Hardware) bool { return len(state.KeptDisks(h)) > 0 })
	heir, at := v.heirOf(pool).GetSpec(), v.from.Provider
	keeps := len(state.KeptDisks(heir.GetHardware())) > 0
	attached := keeps && at == v.to.Provider
	switch {
	case len(withData) == 0:
	case attached:
		lines.add("the kept disks are attached to the replacements")
	case keeps && !state.SkipsCopy(pool):
		paths, _ := state.CopiedPaths(withData[0].GetSpec().GetHardware(), pool.GetSpec())
		lines.add("the data in %s is copied while the services run, and the rest in the turn", strings.Join(paths, ", "))
	case keeps:
		lost.add("the data on the kept disks of %s is not copied, because rollout.moveData is drain: the new disks are empty", slotsOf(withData))
	default:
		lost.add("the data on the kept disks of %s is not copied: the pool keeps no disks at %s", slotsOf(withData), v.to.Provider)
	}
	left := having(func(h *provisionrv1.Hardware) bool {
		return h.GetRootDisk().GetKeep() || !attached && len(state.KeptDisks(h)) > 0
	})
	if len(left) > 0 {
		lines.add("the kept disks of %s stay at %s until you delete them: "+
			"`provisionr audit cloud %[2]s` lists them for `provisionr delete disk %[2]s/ID`", slotsOf(left), at)
	}
}

// warnOfSmallerDisks names the kept disks whose data is copied onto smaller ones.
func (v *move) warnOfSmallerDisks(pool *provisionrv1.Pool, warnings *listing) {
	if v.from.Provider == v.to.Provider || state.SkipsCopy(pool) {
		return
	}
	hardware := v.heirOf(pool).GetSpec().GetHardware()
	for _, n := range state.KeptDisks(hardware) {
		gib, largest := hardware.GetDisks()[n-1].GetSizeGib(), uint32(0)
		var larger []*provisionrv1.Machine
		for _, m := range v.machines {
			if slices.Contains(state.KeptDisks(m.GetSpec().GetHardware()), n) && state.DiskGib(m, n) > gib {
				larger, largest = append(larger, m), max(largest, state.DiskGib(m, n))
			}
		}
		if len(larger) > 0 {
			warnings.add("disk %d of %s is copied from %d GiB onto %d GiB: if the data does not fit, the copy fails and the old machine stays; "+
				"set sizeGib to %[3]d to be sure", n, slotsOf(larger), largest, gib)
		}
	}
}

// describeAddresses lists the public addresses that slots lose.
func (v *move) describeAddresses(pool *provisionrv1.Pool, lost *listing) {
	wanted := spec.At(pool.GetSpec(), v.to.Provider).GetPlacement()
	var assigned []*provisionrv1.Machine
	for _, m := range v.machines {
		made := m.GetSpec()
		switch reserved := state.PublicAddress(made.GetPlacement(), made.GetIndex()); {
		case reserved == "" && made.GetPlacement().GetPublicAddress():
			assigned = append(assigned, m)
		case reserved != "" && reserved != state.PublicAddress(wanted, made.GetIndex()):
			lost.add("%s loses the public address %s, which stays reserved at %s", made.GetSlot(), reserved, v.from.Provider)
		}
	}
	if len(assigned) > 0 {
		lost.add("the public addresses of %s are released at %s", slotsOf(assigned), v.from.Provider)
	}
}

// describeProviders says how a pool uses several providers, and warns of settings for one that does not exist.
func describeProviders(future *state.Snapshot, pool *provisionrv1.Pool, c *provisionrv1.Change) {
	for _, name := range slices.Sorted(maps.Keys(pool.GetSpec().GetPerProvider())) {
		if future.Provider(name) == nil && !state.Names(pool, name) {
			c.Warnings = append(c.Warnings, fmt.Sprintf("perProvider has settings for %s, but there is no such provider", name))
		}
	}
	all := pool.GetSpec().GetProviders()
	switch {
	case len(all) < 2:
	case state.FallsBack(pool):
		c.Outlook = append(c.Outlook, "a new machine goes to the first of "+strings.Join(all, ", ")+" that has capacity, and stays there")
	default:
		var turns []string
		for i, provider := range all {
			turns = append(turns, fmt.Sprintf("%s-%d at %s", c.Name, i+1, provider))
		}
		c.Outlook = append(c.Outlook, "slots are spread by number: "+strings.Join(turns, ", ")+", and so on")
	}
}

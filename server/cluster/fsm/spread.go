package fsm

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/replay"
)

// slotProviders returns Pool.slot_providers for a pool that is spread over several providers: for each slot (numbered machine), the
// index of its provider in the pool's list. Slots without an entry are assigned round-robin. present is the stored pool, or nil for a
// new pool.
//
// The table exists so that a change of the list moves as few machines as possible. For example, six machines on the providers a and b
// are at a b a b a b. If c is added, round-robin would move four of them. The table a b c b a c moves only two.
func (a *applier) slotProviders(present, pool *provisionrv1.Pool) []uint32 {
	if present == nil || !state.SpreadsOverProviders(pool) || a.Replays(replay.SlotsGoRoundRobin) {
		return nil
	}
	if present.GetMetadata().GetGeneration() == pool.GetMetadata().GetGeneration() {
		return present.GetSlotProviders()
	}
	name, providers := pool.GetMetadata().GetName(), pool.GetSpec().GetProviders()
	// settled is the pool as last released to all machines, proven as last verified on all, and undoneTo the target of an undo.
	settled, proven := a.PoolAt(present, state.Wanted(present, nil)), a.PoolAt(present, a.LastProven(name, 0).GetGeneration())
	undoneTo := a.PoolAt(present, a.request.GetCommand().GetApplyObjects().GetUndo().GetTo())
	// Reuse the assignment of an earlier generation with the same list: the list is unchanged, or a change is being undone or
	// withdrawn.
	for _, earlier := range []*provisionrv1.Pool{undoneTo, present, settled, proven} {
		// A pool that FallsBack uses its providers in order of preference, so it has no assignment to reuse.
		if !state.FallsBack(earlier) && slices.Equal(earlier.GetSpec().GetProviders(), providers) {
			return earlier.GetSlotProviders()
		}
	}
	s := spread{providers: len(providers), providerOf: a.presentProviders(present, pool)}
	for i, provider := range providers {
		hasShare := func(p *provisionrv1.Pool) bool { return state.UsesProvider(p, provider) && !state.FallsBack(p) }
		if !hasShare(present) || !hasShare(settled) || !hasShare(proven) {
			s.added = append(s.added, i)
		}
	}
	size := pool.GetSpec().GetSize()
	resized := &provisionrv1.Pool{Spec: pool.GetSpec(), Rollout: &provisionrv1.Rollout{}}
	resized.Rollout.Away, resized.Rollout.Top = a.chooseLeavers(present, size, size, 0)
	s.members = slices.Collect(state.FinalNumbers(resized))
	s.moveSurplus()
	return s.table()
}

// presentProviders returns where each slot has its machine or its kept disks, as a position in the pool's new list of providers. It
// omits the slots that are at none of them.
func (a *applier) presentProviders(present, pool *provisionrv1.Pool) map[uint32]int {
	name, at := pool.GetMetadata().GetName(), map[uint32]int{}
	record := func(number uint32, provider string) {
		if i := slices.Index(pool.GetSpec().GetProviders(), provider); i >= 0 {
			at[number] = i
		}
	}
	for _, number := range a.NumbersWithDisks(name) {
		record(number, replace.TiedTo(&a.Snapshot, pool, state.SlotNamed(name, number)))
	}
	for slot := range a.SlotsOf(name) {
		holder, disks := a.Machine(slot.GetHolder()), replace.TiedTo(&a.Snapshot, pool, slot.GetMetadata().GetName())
		record(slot.GetIndex(), cmp.Or(holder.GetSpec().GetProvider(), disks, state.ProviderFor(present, slot.GetIndex())))
	}
	return at
}

// spread divides a pool's slots among a new list of providers with as few moves as possible. A provider is a position in that list.
type spread struct {
	providers int
	// added are the providers that have no share yet. Only they take slots that could stay where they are.
	added []int
	// members are the numbers of the pool's slots, in ascending order.
	members []uint32
	// providerOf has the provider of each slot that has one, including slots that were scaled away.
	providerOf map[uint32]int
}

// roundRobin returns the provider that a slot would have in a new pool.
func (s spread) roundRobin(number uint32) int { return int(number-1) % s.providers }

// counts returns how many members each provider has, and how many members have no provider.
func (s spread) counts() (counts []int, unplaced int) {
	counts = make([]int, s.providers)
	for _, number := range s.members {
		if provider, placed := s.providerOf[number]; placed {
			counts[provider]++
		} else {
			unplaced++
		}
	}
	return counts, unplaced
}

// shares returns how many members each provider should have.
func (s spread) shares() []int {
	shares, unplaced := s.counts()
	for range unplaced {
		shares[emptiest(shares)]++
	}
	// Shift slots from the fullest provider to the emptiest added one, until they differ by at most one.
	for len(s.added) > 0 {
		from := slices.Index(shares, slices.Max(shares))
		to := slices.MinFunc(s.added, func(x, y int) int { return cmp.Compare(shares[x], shares[y]) })
		if shares[from]-shares[to] < 2 {
			break
		}
		shares[from]--
		shares[to]++
	}
	return shares
}

// moveSurplus gives each provider its share. It prefers the slots that the provider would have in a new pool, then the highest numbers.
func (s spread) moveSurplus() {
	counts, _ := s.counts()
	shares := s.shares()
	tryMove := func(number uint32, to int) {
		from, placed := s.providerOf[number]
		hasNoSurplus := placed && counts[from] <= shares[from]
		if counts[to] >= shares[to] || hasNoSurplus {
			return
		}
		if placed {
			counts[from]--
		}
		counts[to]++
		s.providerOf[number] = to
	}
	for _, number := range slices.Backward(s.members) {
		tryMove(number, s.roundRobin(number))
	}
	for _, number := range slices.Backward(s.members) {
		for to := range s.providers {
			tryMove(number, to)
		}
	}
}

// table returns the provider of each slot number. It assigns unused numbers to the emptiest provider, up to a multiple of the number of
// providers, so that the pool stays balanced when it grows. Trailing entries that equal the round-robin default are omitted.
func (s spread) table() (table []uint32) {
	counts, _ := s.counts()
	neededLength := 0
	for number, left := uint32(1), len(s.providerOf); left > 0 || s.roundRobin(number) != 0; number++ {
		provider, placed := s.providerOf[number]
		if placed {
			left--
		} else {
			provider = emptiest(counts)
		}
		if _, counted := slices.BinarySearch(s.members, number); !counted {
			counts[provider]++
		}
		table = append(table, uint32(provider))
		if provider != s.roundRobin(number) {
			neededLength = len(table)
		}
	}
	return table[:neededLength]
}

func emptiest(counts []int) int { return slices.Index(counts, slices.Min(counts)) }

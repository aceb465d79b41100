package fsm

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// slotProviders returns Pool.slot_providers for a pool that is applied. present is nil if the pool is new.
func (a *applier) slotProviders(present, pool *provisionrv1.Pool) []uint32 {
	if present == nil || !state.SpreadsOverProviders(pool) || a.FeatureLevel() < state.LevelLosses {
		return nil
	}
	if present.GetMetadata().GetGeneration() == pool.GetMetadata().GetGeneration() {
		return present.GetSlotProviders()
	}
	name, providers := pool.GetMetadata().GetName(), pool.GetSpec().GetProviders()
	settled, proven := a.PoolAt(present, state.Wanted(present, nil)), a.PoolAt(present, a.LastProven(name, 0).GetGeneration())
	undoneTo := a.PoolAt(present, a.request.GetCommand().GetApplyObjects().GetUndo().GetTo())
	// The same list keeps its slots, and so does one that returns because a change is undone, or withdrawn before it was proven.
	for _, earlier := range []*provisionrv1.Pool{undoneTo, present, settled, proven} {
		if !state.FallsBack(earlier) && slices.Equal(earlier.GetSpec().GetProviders(), providers) {
			return earlier.GetSlotProviders()
		}
	}
	s := spread{providers: len(providers), at: a.presentProviders(present, pool)}
	for i, provider := range providers {
		hasShare := func(p *provisionrv1.Pool) bool { return state.Names(p, provider) && !state.FallsBack(p) }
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
	note := func(number uint32, provider string) {
		if i := slices.Index(pool.GetSpec().GetProviders(), provider); i >= 0 {
			at[number] = i
		}
	}
	for _, number := range a.NumbersWithDisks(name) {
		note(number, replace.TiedTo(&a.Snapshot, pool, state.SlotNamed(name, number)))
	}
	for slot := range a.SlotsOf(name) {
		holder, disks := a.Machine(slot.GetHolder()), replace.TiedTo(&a.Snapshot, pool, slot.GetMetadata().GetName())
		note(slot.GetIndex(), cmp.Or(holder.GetSpec().GetProvider(), disks, state.ProviderFor(present, slot.GetIndex())))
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
	// at is the provider of each slot that has one, including slots that were scaled away.
	at map[uint32]int
}

// inTurn returns the provider that a slot has in a new pool.
func (s spread) inTurn(number uint32) int { return int(number-1) % s.providers }

// counts returns how many members each provider has, and how many members have no provider.
func (s spread) counts() (counts []int, unplaced int) {
	counts = make([]int, s.providers)
	for _, number := range s.members {
		if provider, placed := s.at[number]; placed {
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
	offer := func(number uint32, to int) {
		from, placed := s.at[number]
		if counts[to] >= shares[to] || placed && counts[from] <= shares[from] {
			return
		}
		if placed {
			counts[from]--
		}
		counts[to]++
		s.at[number] = to
	}
	for _, number := range slices.Backward(s.members) {
		offer(number, s.inTurn(number))
	}
	for _, number := range slices.Backward(s.members) {
		for to := range s.providers {
			offer(number, to)
		}
	}
}

// table returns the providers by slot. Unused numbers go to the emptiest provider until a round is complete, so that the pool stays even
// when it grows. The last entries are omitted if they are in turn anyway.
func (s spread) table() (table []uint32) {
	counts, _ := s.counts()
	needed := 0
	for number, left := uint32(1), len(s.at); left > 0 || s.inTurn(number) != 0; number++ {
		provider, placed := s.at[number]
		if placed {
			left--
		} else {
			provider = emptiest(counts)
		}
		if _, counted := slices.BinarySearch(s.members, number); !counted {
			counts[provider]++
		}
		table = append(table, uint32(provider))
		if provider != s.inTurn(number) {
			needed = len(table)
		}
	}
	return table[:needed]
}

func emptiest(counts []int) int { return slices.Index(counts, slices.Min(counts)) }

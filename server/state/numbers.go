package state

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Members returns how many machines a pool should have at this moment. That is spec.size, except during a stepwise resize, in which the
// rollout approaches the new size in several steps.
func Members(p *provisionrv1.Pool) uint32 {
	if p.GetRollout() == nil {
		return p.GetSpec().GetSize()
	}
	return p.GetRollout().GetMembers()
}

// IsMember reports whether a machine number (the 3 in web-3) is among the pool's current [Members].
func IsMember(p *provisionrv1.Pool, number uint32) bool {
	return isAmongFirst(p.GetRollout(), number, Members(p))
}

// Stays reports whether a machine number is part of the pool at its final size.
func Stays(p *provisionrv1.Pool, number uint32) bool {
	return isAmongFirst(p.GetRollout(), number, p.GetSpec().GetSize())
}

// Numbers yields the machine numbers of the pool's current [Members], in ascending order.
func Numbers(p *provisionrv1.Pool) iter.Seq[uint32] { return firstNumbers(p.GetRollout(), Members(p)) }

// FinalNumbers yields the machine numbers of the pool at its final size, in ascending order.
func FinalNumbers(p *provisionrv1.Pool) iter.Seq[uint32] {
	return firstNumbers(p.GetRollout(), p.GetSpec().GetSize())
}

// isAmongFirst reports whether number is among the first count machine numbers. Numbers are assigned in ascending order, except that
// the numbers in r.Away, which were removed from the middle of the pool, come after all other numbers up to r.Top.
//
// For example, with Away = [2] and Top = 4, the order is 1, 3, 4, 2, 5, 6, so a pool of size 3 has the numbers 1, 3 and 4.
func isAmongFirst(r *provisionrv1.Rollout, number, count uint32) bool {
	away, top := r.GetAway(), r.GetTop()
	if number == 0 || number > top {
		return number != 0 && number <= count
	}
	awayBelow := uint32(0)
	for i, other := range away {
		if other == number {
			return top-uint32(len(away))+uint32(i) < count
		}
		if other < number {
			awayBelow++
		}
	}
	return number-awayBelow <= count
}

// firstNumbers yields the first count machine numbers, as isAmongFirst defines them, in ascending order.
func firstNumbers(r *provisionrv1.Rollout, count uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for number, left := uint32(1), count; left > 0; number++ {
			if !isAmongFirst(r, number, count) {
				continue
			}
			if left--; !yield(number) {
				return
			}
		}
	}
}

// Leave returns the new Rollout.Away and Rollout.Top for a pool that shrinks by removing the machine numbers in leaving. For example,
// removing web-2 from a pool of four gives away = [2] and top = 4 (see isAmongFirst).
//
// In a stepwise resize, the numbers that are already beyond the pool's size are removed first, and then the numbers in leaving, from
// last to first. atOnce is set if the resize is not stepwise.
func Leave(p *provisionrv1.Pool, leaving []uint32, atOnce bool) (away []uint32, top uint32) {
	r, size := p.GetRollout(), p.GetSpec().GetSize()
	have := slices.Collect(firstNumbers(r, max(size, Members(p))))
	top = r.GetTop()
	if n := len(have); n > 0 {
		top = max(top, have[n-1])
	}
	away = slices.Clone(leaving)
	for _, number := range have {
		if !Stays(p, number) {
			away = append(away, number)
		}
	}
	for number := uint32(1); number <= top; number++ {
		if _, has := slices.BinarySearch(have, number); !has {
			away = append(away, number)
		}
	}
	if atOnce {
		slices.Sort(away)
	}
	// A trailing entry equal to top is redundant: drop it and lower top.
	for n := len(away); n > 0 && away[n-1] == top; n-- {
		away, top = away[:n-1], top-1
	}
	if len(away) == 0 {
		return nil, 0
	}
	return away, top
}

// SlotNamed returns the name of a pool's slot.
func SlotNamed(pool string, index uint32) string { return pool + "-" + strconv.Itoa(int(index)) }

// SplitSlot is the inverse of [SlotNamed]. It returns zero values for any other name.
func SplitSlot(slot string) (pool string, index uint32) {
	dash := strings.LastIndexByte(slot, '-')
	n, err := strconv.ParseUint(slot[dash+1:], 10, 32)
	if dash < 0 || err != nil {
		return "", 0
	}
	return slot[:dash], uint32(n)
}

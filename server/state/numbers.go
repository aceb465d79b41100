package state

import (
	"iter"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Members returns how many machines a pool is to have for now, on the way to its size.
func Members(p *provisionrv1.Pool) uint32 {
	if p.GetRollout() == nil {
		return p.GetSpec().GetSize()
	}
	return p.GetRollout().GetMembers()
}

// IsMember reports whether a pool is to have the machine of a number for now.
func IsMember(p *provisionrv1.Pool, number uint32) bool {
	return among(p.GetRollout(), number, Members(p))
}

// Stays reports whether a pool is to have the machine of a number once it has come to its size.
func Stays(p *provisionrv1.Pool, number uint32) bool {
	return among(p.GetRollout(), number, p.GetSpec().GetSize())
}

// Numbers yields those of the machines that a pool is to have for now, the lowest first.
func Numbers(p *provisionrv1.Pool) iter.Seq[uint32] { return lowest(p.GetRollout(), Members(p)) }

// FinalNumbers yields those of the machines that a pool is to have once it has come to its size, the lowest first.
func FinalNumbers(p *provisionrv1.Pool) iter.Seq[uint32] {
	return lowest(p.GetRollout(), p.GetSpec().GetSize())
}

// among reports whether number is among the first count machine numbers. Numbers are assigned in ascending order, except that those in
// r.Away come after all others up to r.Top.
func among(r *provisionrv1.Rollout, number, count uint32) bool {
	away, top := r.GetAway(), r.GetTop()
	if number == 0 || number > top {
		return number != 0 && number <= count
	}
	lower := uint32(0)
	for i, other := range away {
		if other == number {
			return top-uint32(len(away))+uint32(i) < count
		}
		if other < number {
			lower++
		}
	}
	return number-lower <= count
}

func lowest(r *provisionrv1.Rollout, count uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for number, left := uint32(1), count; left > 0; number++ {
			if !among(r, number, count) {
				continue
			}
			if left--; !yield(number) {
				return
			}
		}
	}
}

// Leave has numbers leave a pool of so many machines, the last of them first, and returns what its rollout is to say of that. Those
// that it has already beyond its size go before them. At once says that the pool does not go there step by step.
func Leave(p *provisionrv1.Pool, leaving []uint32, atOnce bool) (away []uint32, top uint32) {
	r, size := p.GetRollout(), p.GetSpec().GetSize()
	have := slices.Collect(lowest(r, max(size, Members(p))))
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

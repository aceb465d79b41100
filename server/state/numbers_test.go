package state

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestNumbersOfMembers repeatedly removes random machine numbers (the 3 in web-3) from a pool, at once or stepwise, and grows the pool
// again. Exactly the chosen numbers must disappear, and growing by one must add one number and keep the rest.
func TestNumbersOfMembers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &provisionrv1.Pool{Spec: &provisionrv1.PoolSpec{Size: 6}, Rollout: &provisionrv1.Rollout{Members: 6}}
		numbersAtSize := func(count uint32) []uint32 { return slices.Collect(firstNumbers(p.Rollout, count)) }
		for range 4 {
			before := numbersAtSize(p.Spec.Size)
			leaving := rapid.Permutation(before).Draw(t, "leaving")[:rapid.IntRange(0, len(before)).Draw(t, "count")]
			atOnce := rapid.Bool().Draw(t, "at once")
			p.Rollout.Away, p.Rollout.Top = Leave(p, leaving, atOnce)
			if now := numbersAtSize(uint32(len(before))); !atOnce && !slices.Equal(now, before) {
				t.Fatalf("%v became %v before the size changed", before, now)
			}
			p.Spec.Size -= uint32(len(leaving))
			want := slices.DeleteFunc(slices.Clone(before), func(n uint32) bool { return slices.Contains(leaving, n) })
			if now := slices.Collect(FinalNumbers(p)); !slices.Equal(now, want) {
				t.Fatalf("%v without %v: got %v, want %v (%v)", before, leaving, now, want, p.Rollout)
			}
			for n := range uint32(8) {
				more := numbersAtSize(n + 1)
				losesNumber := slices.ContainsFunc(numbersAtSize(n), func(i uint32) bool { return !slices.Contains(more, i) })
				if len(more) != int(n+1) || !slices.IsSorted(more) || losesNumber {
					t.Fatalf("growing by one changed %v to %v, want a sorted list with one number added", numbersAtSize(n), more)
				}
			}
			p.Spec.Size = min(6, p.Spec.Size+rapid.Uint32Range(0, 3).Draw(t, "grows"))
			p.Rollout.Members = p.Spec.Size
		}
	})
}

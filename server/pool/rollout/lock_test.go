package rollout_test

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
)

// Safeguard: A change reaches no working machine while its package lock is pending.
func TestPendingLock(t *testing.T) {
	// The pool of three has a change whose exact package versions (its lock) are still Unresolved. want is the planned step: "release
	// m-1" gives the change to that machine, and "" means waiting.
	for name, test := range map[string]struct {
		want   string
		change func(*rollout.Pool)
	}{
		"nobody gets it":                 {"", func(*rollout.Pool) {}},
		"a failure does not halt it":     {"", func(p *rollout.Pool) { p.LockFailure = "no such package" }},
		"a failure is undone on request": {"undo", func(p *rollout.Pool) { p.LockFailure, p.Undo = "no such package", true }},
		// No existing machine can resolve these changes, so one machine must get the change in order to resolve it.
		"one slot gets another platform": {"release m-1", func(p *rollout.Pool) { p.Unresolved.Os = &provisionrv1.OperatingSystem{Release: "13"} }},
		"one slot gets new apt settings": {"release m-1", func(p *rollout.Pool) { p.OtherAptSettings = map[uint64]bool{1: true} }},
		// Once m-1 has resolved the lock, the first wave is filled up to its size of two.
		"the first wave follows that slot": {"release m-2", func(p *rollout.Pool) { p.Unresolved, p.Slots[0].Wanted = nil, 2 }},
	} {
		p := healthyPool(3)
		p.HasPackageLock, p.Unresolved, p.Policy = true, &provisionrv1.PoolSpec{}, &provisionrv1.RolloutPolicy{Waves: []string{"2"}}
		for i := range p.Slots {
			p.Slots[i].Holder = &provisionrv1.Machine{}
		}
		test.change(&p)
		if got := steps(p.Plan(now)); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

package reconciletest

import (
	"fmt"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/replacement"
	"github.com/provisionr/provisionr/server/state"
)

// agree fails the test where replacement.Decide differs from the predicates that it is to replace.
func (w *World) agree(s *state.Snapshot) {
	for m := range s.Machines() {
		newest, slot, phase := s.Pool(m.GetSpec().GetPool()), s.Slot(m.GetSpec().GetSlot()), m.GetStatus().GetPhase()
		if phase == provisionrv1.Phase_PHASE_GONE || w.t.Failed() {
			continue
		}
		same := func(what string, is, was any) {
			if fmt.Sprint(is) != fmt.Sprint(was) {
				w.t.Errorf("%s of %s (%s) is decided as %v, and was %v", what, m.GetSpec().GetSlot(), phase, is, was)
			}
		}
		pool, r := s.PoolAt(newest, state.Wanted(newest, m)), replacement.Of(s, m, time.Now())
		same("the difference", r.Differs, s.Outdated(pool, m))
		same("recovery", r.Recovers, s.Recovers(pool, m))
		if by := replacement.By(s, m); phase <= provisionrv1.Phase_PHASE_LAUNCHING {
			same("the set", by.Set, s.DiskSet(m))
			same("the block", by.Block.StopsLaunch(), s.DataElsewhere(m) != "" || s.DiskHolder(m) != nil)
		}
		if slot.GetHolder() != m.GetMetadata().GetName() {
			continue
		}
		same("exclusiveness", r.Exclusive, state.HoldsExclusives(newest, m))
		if r.Misplaced {
			same("the surge", r.Surge, state.MoveSurge(pool, m))
		} else if r.Cause == replacement.None {
			same("growth", r.Growths, s.Growths(pool, m))
		}
		heir := s.Machine(slot.GetHeir())
		if heir == nil {
			same("the provider", r.To.GetProvider(), s.ProviderOfNext(pool, slot))
			continue
		}
		same("standing by", r.Order == replacement.StopThenRename, state.StandsBy(pool, m, heir))
		if same("the copy", r.Copies, s.Copies(m.GetSpec(), heir.GetSpec())); r.Copies {
			paths, _ := state.CopiedPaths(m.GetSpec().GetHardware(), s.PoolOf(heir).GetSpec())
			same("the paths", replacement.By(s, heir).CopiedPaths(), paths)
		}
	}
}

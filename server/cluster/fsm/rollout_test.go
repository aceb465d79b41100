package fsm

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/losstest"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// proves makes a machine ready with the generation that it is to have.
func (w *world) proves(id string) {
	s := w.store.Read()
	m := s.Machine(id)
	c := move(id, ready, m.GetStatus().GetPhase())
	c.GetSetPhase().ProvenGeneration = state.Wanted(s.Pool(m.GetSpec().GetPool()), m)
	w.must(c)
}

// serve has a pool of three proven machines: m-1, m-2, m-3.
func serve(t *testing.T) *world {
	w := initialised(t)
	w.must(put(pool("zk", 3)))
	for i, id := range []string{"m-1", "m-2", "m-3"} {
		w.serving(id, "zk", uint32(i+1))
		w.proves(id)
	}
	return w
}

// zoned is the pool with another time zone, which machines notice.
func zoned(timezone string, size uint32) *raftlogv1.Command {
	o := pool("zk", size)
	o.GetPool().Spec.Timezone = timezone
	return put(o)
}

func steer(s *raftlogv1.SteerRollout) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: s}}
}

func release(generation uint64, machines ...string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{ReleaseGeneration: &raftlogv1.ReleaseGeneration{
		Pool: "zk", Generation: generation, Machines: machines}}}
}

func (w *world) turn(id string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_BeginTurn{BeginTurn: &raftlogv1.BeginTurn{
		Id: id, Reason: "restart", Deadline: timestamppb.New(start.Add(time.Hour))}}}
}

// wanted are the generations that the three machines, and one that joins, are to have.
func (w *world) wanted() (out [4]uint64) {
	s := w.store.Read()
	for i, id := range []string{"m-1", "m-2", "m-3", ""} {
		out[i] = state.Wanted(s.Pool("zk"), s.Machine(id))
	}
	return out
}

// TestGenerationsAreTried: a change that machines notice goes to those that it is released to, and to all once it is settled.
func TestGenerationsAreTried(t *testing.T) {
	w := serve(t)
	w.must(zoned("Europe/Berlin", 3))
	if got := w.wanted(); got != [4]uint64{1, 1, 1, 1} {
		t.Errorf("at first %v", got)
	}
	w.must(release(2, "m-2"))
	if got := w.wanted(); got != [4]uint64{1, 2, 1, 1} {
		t.Errorf("on trial %v", got)
	}
	w.must(release(2))
	if got := w.wanted(); got != [4]uint64{2, 2, 2, 2} {
		t.Errorf("settled %v", got)
	}
	w.refuse(errs.Conflict, release(1))
	w.must(scale("zk", 4))
	if got := w.wanted(); got != [4]uint64{3, 3, 3, 3} {
		t.Errorf("a size needs a trial: %v", got)
	}
}

// TestProvenGenerationsNeedNoTrial: what was true on all machines before comes back at once.
func TestProvenGenerationsNeedNoTrial(t *testing.T) {
	w := serve(t)
	w.must(steer(&raftlogv1.SteerRollout{Pool: "zk", Generation: 1, Done: true}))
	w.must(zoned("Europe/Berlin", 3))
	w.must(zoned("", 3))
	if got := w.wanted(); got != [4]uint64{3, 3, 3, 3} {
		t.Errorf("back to the first: %v", got)
	}
}

// TestScaleWhileHalted: another size is no correction of what a machine fails with.
func TestScaleWhileHalted(t *testing.T) {
	w := serve(t)
	w.must(zoned("Europe/Berlin", 3))
	why := "m-1 fails with it"
	w.must(steer(&raftlogv1.SteerRollout{Pool: "zk", Generation: 2, Halted: &why}))
	w.must(zoned("Europe/Berlin", 4))
	if got := w.store.Read().Pool("zk").GetRollout(); got.GetHalted() != why || got.GetSettled() != 1 {
		t.Errorf("after the scale: %v", got)
	}
	w.must(zoned("Europe/Paris", 4))
	if got := w.store.Read().Pool("zk").GetRollout().GetHalted(); got != "" {
		t.Errorf("a correction is halted: %s", got)
	}
}

// TestTurns: one of three has its turn, and whatever else would interrupt another waits; what does not serve is mended all the same.
func TestTurns(t *testing.T) {
	w := serve(t)
	w.must(w.turn("m-1"))
	w.refuse(errs.Conflict, w.turn("m-1"))
	w.refuse(errs.Conflict, w.turn("m-2"))
	w.must(losstest.Replace("m-2"))
	replaced := move("m-2", terminating, ready)
	replaced.GetSetPhase().InTurn = true
	w.refuse(errs.Conflict, replaced)
	w.must(move("m-3", degraded, ready))
	w.must(w.turn("m-3"))
	since := w.store.Read().Machine("m-1").GetStatus().GetTurn().GetSince()
	end := func(id string, since *timestamppb.Timestamp) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_EndTurn{EndTurn: &raftlogv1.EndTurn{Id: id, Since: since}}}
	}
	w.refuse(errs.Conflict, end("m-3", since))
	w.must(end("m-1", since))
	w.refuse(errs.Conflict, w.turn("m-2")) // m-3 is away still
	w.must(move("m-3", ready, degraded))
	w.must(end("m-3", w.store.Read().Machine("m-3").GetStatus().GetTurn().GetSince()))
	w.must(w.turn("m-2"))
}

// TestMembersOneAtATime: slots, and with them the names and the members that machines know, follow the steps.
func TestMembersOneAtATime(t *testing.T) {
	w := serve(t)
	grown := pool("zk", 5)
	grown.GetPool().Spec.Rollout = &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
	w.must(put(grown))
	if w.store.Read().Slot("zk-4") != nil {
		t.Error("the fourth is there before its time")
	}
	four, nine := uint32(4), uint32(9)
	w.refuse(errs.Conflict, steer(&raftlogv1.SteerRollout{Pool: "zk", Members: &nine}))
	w.must(steer(&raftlogv1.SteerRollout{Pool: "zk", Members: &four}))
	if s := w.store.Read(); s.Slot("zk-4") == nil || s.Slot("zk-5") != nil {
		t.Error("the fourth is not the next")
	}
}

// TestRevisionsAreBounded, except for the first and those that machines have.
func TestRevisionsAreBounded(t *testing.T) {
	w := serve(t)
	w.must(zoned("Europe/Rome", 3))
	w.must(release(2))
	for i := range 3 * maxRevisions {
		w.must(zoned([]string{"Europe/Berlin", "Europe/Paris"}[i%2], 3))
	}
	var kept []uint64
	for r := range w.store.Read().Revisions("zk") {
		kept = append(kept, r.GetGeneration())
	}
	if len(kept) != maxRevisions+2 || kept[0] != 1 || kept[1] != 2 {
		t.Errorf("kept generations %v", kept)
	}
}

func (w *world) done() { w.must(steer(&raftlogv1.SteerRollout{Pool: "zk", Done: true})) }

// prove releases the current generation to the pool zk, whose machines prove it.
func (w *world) prove() {
	w.must(release(0))
	for _, id := range []string{"m-1", "m-2", "m-3"} {
		w.proves(id)
	}
	w.done()
}

// Safeguard: Applying an earlier spec does not bypass a pause.
func TestAnEarlierSpecGetsPastNoPause(t *testing.T) {
	w := serve(t)
	w.done()
	w.must(zoned("Europe/Berlin", 3))
	w.prove()
	w.must(steer(&raftlogv1.SteerRollout{Paused: new("a freeze")}))
	w.must(zoned("", 3))
	if got, want := w.wanted(), [4]uint64{2, 2, 2, 2}; got != want {
		t.Errorf("got generations %v, want %v", got, want)
	}
}

func TestResizeKeepsTheFirstWave(t *testing.T) {
	w := serve(t)
	w.must(zoned("Europe/Berlin", 3))
	w.must(release(2, "m-2"))
	w.must(scale("zk", 4))
	if got, want := w.wanted(), [4]uint64{1, 3, 1, 1}; got != want {
		t.Errorf("got generations %v, want %v", got, want)
	}
}

// Safeguard: A resize does not resume a halted rollout.
func TestResizeLiftsNoHaltOfTheLastWave(t *testing.T) {
	w := serve(t)
	w.done()
	w.must(zoned("Europe/Berlin", 3))
	w.must(release(2))
	w.must(steer(&raftlogv1.SteerRollout{Pool: "zk", Halted: new("zk-2 fails with it"), Failed: "zk-2"}))
	w.must(scale("zk", 4))
	if got := w.store.Read().Pool("zk").GetRollout(); got.GetHalted() == "" || got.GetFailed() != "zk-2" {
		t.Errorf("got the rollout %v, want it halted by zk-2", got)
	}
}

// Safeguard: Resizes never push the last good generation out of the history.
func TestResizesDisplaceNoChange(t *testing.T) {
	w := serve(t)
	w.done()
	for _, zone := range []string{"Europe/Rome", "Europe/Berlin", "Europe/Paris"} {
		w.must(zoned(zone, 3))
		w.prove()
	}
	for i := range uint32(5 * maxRevisions) {
		w.must(scale("zk", 4+i%2))
		w.prove()
	}
	w.must(scale("zk", 3))
	s := w.store.Read()
	if got := s.UndoTarget(s.Pool("zk")).GetSpec().GetTimezone(); got != "Europe/Berlin" {
		t.Errorf("undo goes to %q, want Europe/Berlin", got)
	}
	if n := len(slices.Collect(s.Revisions("zk"))); n != 4+maxRevisions || s.Revision("zk", 2) == nil {
		t.Errorf("got %d revisions, want the 4 changes and the last %d resizes", n, maxRevisions)
	}
}

func TestResizesContinueAGenerationThatIsAwaited(t *testing.T) {
	w := serve(t)
	w.done()
	w.must(zoned("Europe/Berlin", 3))
	for i := range uint32(2 * maxRevisions) {
		w.must(scale("zk", 4+i%2))
	}
	w.prove()
	s := w.store.Read()
	for _, generation := range []uint64{2, 5} {
		if got := poolview.Outcome(s, s.Pool("zk"), generation); got.GetState() != provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN {
			t.Errorf("got %q, want it proven", got.GetMessage())
		}
	}
}

// Safeguard: Failed attempts never push the last good generation out of the history.
func TestFailedAttemptsDisplaceNoUndo(t *testing.T) {
	w := serve(t)
	w.done()
	w.must(zoned("Europe/Rome", 3))
	w.prove()
	for i := range 2 * maxRevisions {
		w.must(zoned([]string{"Europe/Berlin", "Europe/Paris"}[i%2], 3))
	}
	w.prove()
	w.must(scale("zk", 4))
	if s := w.store.Read(); s.UndoTarget(s.Pool("zk")).GetGeneration() != 2 {
		t.Errorf("undo goes to %v, want generation 2", s.UndoTarget(s.Pool("zk")))
	}
}

func TestAWayThroughNoMachinesGetsPastNoPause(t *testing.T) {
	w := initialised(t)
	w.must(zoned("", 0))
	w.done()
	w.must(steer(&raftlogv1.SteerRollout{Paused: new("a freeze")}))
	w.must(zoned("Europe/Berlin", 0))
	w.must(zoned("Europe/Berlin", 3))
	if got := w.wanted()[3]; got != 1 {
		t.Errorf("a new machine gets generation %d, want 1", got)
	}
}

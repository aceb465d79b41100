package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const canary = `{name: work, onFailure: pause, machines: {pool: web, waves: ["1"], approve: {minimum: 2, notStarter: true, role: admin, expires: 5m},
	steps: [{run: [change]}], undo: [{run: [undo]}]}}`

func TestApprovalNeedsItsQuorum(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(canary)
		w.reaches(runstate.Waiting, "for approval")
		w.contains(w.notified(), "provisionr workflow approve flow-1")
		if poolview.Of(w.Read(), w.Read().Pool("web")).Budget.Out != 0 {
			t.Error("the run holds a turn while it waits")
		}
		w.refused(w.approve("ann"), "other than the starter")
		w.refused(w.answer(&provisionrv1.Caller{Name: "ops", Kind: "user", Role: provisionrv1.Role_ROLE_OPERATOR}, true, ""), "role admin")
		w.must(w.approve("bob"))
		w.refused(w.approve("bob"), "already approved")
		time.Sleep(time.Minute)
		w.ran("web-1 change")
		w.must(w.approve("eve"))
		w.refused(w.answer(admin("joe"), false, "too late"), "approved by eve")
		w.reaches(runstate.Succeeded, "")
		w.ran("web-1 change", "web-2 change")
	})
}

func TestRejectionUndoesTheCanary(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(canary)
		w.reaches(runstate.Waiting, "")
		w.refused(w.answer(admin("bob"), false, ""), "needs a reason")
		w.must(w.answer(admin("bob"), false, "it is slow"))
		w.reaches(runstate.Rejected, "by bob: it is slow")
		w.ran("web-1 change", "web-1 undo")
	})
}

func TestApprovalFollowsARetriedCanary(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.fail("web-1 change")
		w.launch(canary)
		w.reaches(runstate.Paused, "web-1: exit 3")
		w.fail()
		w.must(w.steer("retry"))
		w.reaches(runstate.Waiting, "")
		w.ran("web-1 change", "web-1 change")
	})
}

func TestSkippedMachineIsNoCanary(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.fail("web-1 change")
		w.launch(canary)
		w.reaches(runstate.Paused, "")
		w.must(w.steer("skip"))
		w.reaches(runstate.Waiting, "")
		w.ran("web-1 change", "web-2 change")
	})
}

func TestApprovalIsVoidWhenTheMachinesChange(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.launch(canary)
		shown := state.CurrentStep(w.reaches(runstate.Waiting, "")).GetGate().GetShown()
		w.must(w.approve("bob"))
		w.Pool("web", 2, oneAtATime)
		w.Until("the approval is void", func(*state.Snapshot) bool { return len(state.CurrentStep(w.run()).GetGate().GetAnswers()) == 0 })
		w.refused(w.answer(admin("eve"), true, "", shown...), "has changed")
		w.contains(w.notified(), "remaining 1: web-2")
	})
}

func TestApprovalExpires(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: ask, approve: {expires: 1m}}`)
		w.reaches(runstate.Waiting, "")
		w.outage()
		time.Sleep(time.Minute)
		w.refused(w.approve("bob"), "expired")
		w.lead()
		w.reaches(runstate.Expired, "not approved by")
	})
}

func TestTimelyApprovalSurvivesAnOutage(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: ask, approve: {expires: 1m}}`)
		w.reaches(runstate.Waiting, "")
		w.outage()
		w.must(w.approve("bob"))
		time.Sleep(2 * time.Minute)
		w.lead()
		w.reaches(runstate.Succeeded, "")
	})
}

func TestImpassableApprovalIsRefused(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.install("flow", `steps: [{name: ask, approve: {minimum: 3, notStarter: true}}]`)
		w.refused(w.start("flow", nil), "2 of the 3 required")
	})
}

package workflow

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// An approval lapses if its approver loses the permission to give it while the run is in progress. The run then asks for the approval
// again, which is called a renewal. lapsedApproval is the message that explains this to users.
const lapsedApproval = "an earlier approval no longer counts, because its user may not give it any more"

// passedGates returns the gates (approval requests) of a step that were approved, oldest first.
func passedGates(step *provisionrv1.StepRun) []*provisionrv1.PassedGate {
	g := step.GetGate()
	passed := slices.Clone(g.GetEarlier())
	if step.GetState() != runstate.Waiting && len(g.GetAnswers()) >= state.Quorum(g.GetApproval()) {
		passed = append(passed, &provisionrv1.PassedGate{Approval: g.Approval, Answers: g.Answers, Renewal: g.Renewal})
	}
	return passed
}

// validAnswers returns the answers without the approvals of users who have lost the permission to approve. Rejections remain valid.
func (v view) validAnswers(run *provisionrv1.WorkflowRun, a *provisionrv1.Approval, answers []*provisionrv1.ApprovalAnswer,
) []*provisionrv1.ApprovalAnswer {
	return slices.DeleteFunc(slices.Clone(answers), func(answer *provisionrv1.ApprovalAnswer) bool {
		return answer.GetApproved() && !v.snapshot.AnswerCounts(run, a, answer)
	})
}

// findLapsedApproval returns an approval of this run or of a parent run that has too few valid answers and has not been renewed, or nil. Undo steps
// need no approval, because they run even after a rejection.
func (p *planner) findLapsedApproval() *provisionrv1.Approval {
	if p.step.GetUndoes() {
		return nil
	}
	var renewed []*provisionrv1.Approval
	// Visit the gates newest first, so that a valid renewal is seen before the lapsed approval that it replaces.
	for run := range runAndAncestors(p.snapshot, p.name()) {
		for _, step := range slices.Backward(run.GetSteps()) {
			for _, gate := range slices.Backward(passedGates(step)) {
				a := gate.GetApproval()
				hasQuorum := len(p.validAnswers(run, a, gate.GetAnswers())) >= state.Quorum(a)
				if hasQuorum && gate.GetRenewal() {
					renewed = append(renewed, a)
				}
				if !hasQuorum && !slices.ContainsFunc(renewed, func(other *provisionrv1.Approval) bool { return proto.Equal(a, other) }) {
					return a
				}
			}
		}
	}
	return nil
}

// renewApproval makes the current step wait for a renewal if an approval has lapsed, and reports whether one has.
// [planner.advanceApproval] later adds the plan to the request.
func (p *planner) renewApproval() bool {
	a := p.findLapsedApproval()
	if a == nil || p.step.GetState() != runstate.Running {
		return false
	}
	gate := &provisionrv1.Gate{
		Approval: a, Renewal: true, Earlier: passedGates(p.step), Shown: []string{lapsedApproval},
		Asked: p.after(0), Expires: p.after(orDefault(a.GetExpires(), approvalTimeout)),
	}
	s := p.editStep()
	s.State, s.Gate = runstate.Waiting, gate
	return true
}

// renewBeforeOperation calls renewApproval for a step that consists of a single operation. Steps that run on machines call it before
// each wave instead.
func (p *planner) renewBeforeOperation() {
	if s := p.spec(); s.GetMachines() == nil && s.GetApprove() == nil && s.GetWait().GetFor() == nil {
		p.renewApproval()
	}
}

func (p *planner) awaitsRenewal() bool {
	return p.step.GetState() == runstate.Waiting && p.step.GetGate().GetRenewal()
}

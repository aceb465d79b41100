package workflow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// approved reports whether the current step has passed its approval, and otherwise plans the approval: the step is waiting from the
// request until enough people have approved. A rejection or the expiry concludes the run.
func (p *planner) approved(a *provisionrv1.Approval, defaultExpiry time.Duration) bool {
	gate := p.step.GetGate()
	if gate != nil && p.step.GetState() != runstate.Waiting {
		return true
	}
	question, err := p.question(a)
	answers := gate.GetAnswers()
	rejection := slices.IndexFunc(answers, func(a *provisionrv1.ApprovalAnswer) bool { return !a.GetApproved() })
	switch {
	case err != nil:
		p.failStep(err.Error())
	case gate == nil:
		p.ask(&provisionrv1.Gate{Approval: a, Shown: question, Expires: p.after(orDefault(a.GetExpires(), defaultExpiry))})
	case rejection >= 0:
		p.refuse(runstate.Rejected, fmt.Sprintf("by %s: %s", answers[rejection].GetCaller().GetName(), answers[rejection].GetComment()))
	case !slices.Equal(question, gate.GetShown()):
		p.ask(&provisionrv1.Gate{Approval: a, Shown: question, Expires: gate.GetExpires()})
		p.event(&provisionrv1.Event{
			Reason: "WorkflowQuestionChanged", Warning: len(answers) > 0, Message: "what run " + p.name() + " would do next has changed: earlier approvals are void",
		})
	case len(answers) >= state.Quorum(a):
		s := p.editStep()
		s.State, s.Deadline = runstate.Running, p.after(timeoutOf(p.spec()))
		p.setState(runstate.Running, "step "+s.GetName())
	case p.due(gate.GetExpires().AsTime()):
		p.refuse(runstate.Expired, "not approved by "+gate.GetExpires().AsTime().Format(time.RFC3339))
	default:
		if p.run.GetState() == runstate.Running { // It was resumed.
			p.setState(runstate.Waiting, "for approval: "+question[0])
		}
		p.request(p.id("ask", gate.GetAsked().AsTime().UnixNano()), notify(fmt.Sprintf(
			"run %[1]s needs approval by %[2]s:\n%[3]s\nprovisionr workflow approve %[1]s\nprovisionr workflow reject %[1]s --message WHY",
			p.name(), gate.GetExpires().AsTime().Format(time.RFC3339), strings.Join(question, "\n"))))
	}
	return false
}

func (p *planner) ask(gate *provisionrv1.Gate) {
	gate.Asked = p.after(0)
	s := p.editStep()
	s.State, s.Gate = runstate.Waiting, gate
	p.setState(runstate.Waiting, "for approval: "+gate.GetShown()[0])
}

func (p *planner) refuse(final, reason string) {
	p.endStep(runstate.Failed, final+": "+reason)
	p.conclude(final, reason)
}

// question returns what approvers are shown: the message, then everything that the run has left to do.
func (p *planner) question(a *provisionrv1.Approval) ([]string, error) {
	r := p.renderer(nil)
	lines := []string{cmp.Or(clip(strings.TrimSpace(r.text(a.GetMessage()))), "Continue?")}
	if pending := namesOf(inState(p.step, runstate.Pending)); len(pending) > 0 {
		lines = append(lines, clip(fmt.Sprintf("then %s: %s, on the remaining %d: %s",
			p.step.GetName(), p.describeCommands(p.spec().GetMachines()), len(pending), strings.Join(pending, ", "))))
	}
	for i := int(p.step.GetStep()) + 1; i < len(p.run.GetSpec().GetSteps()); i++ {
		lines = append(lines, clip("then "+p.describe(uint32(i))))
	}
	return lines, r.err
}

// checkApprovers refuses a run with an approval that the existing users cannot pass.
func checkApprovers(s *state.Snapshot, run *provisionrv1.WorkflowRun) error {
	for _, step := range run.GetSpec().GetSteps() {
		a := cmp.Or(step.GetApprove(), step.GetMachines().GetApprove())
		if a == nil {
			continue
		}
		eligible := 0
		for u := range s.Users() {
			caller := &provisionrv1.Caller{Name: u.GetMetadata().GetName(), Kind: "user", Role: u.GetSpec().GetRole()}
			if !u.GetSpec().GetDisabled() && u.GetMetadata().GetDeleted() == nil && state.MayAnswer(run, a, caller) == nil {
				eligible++
			}
		}
		if eligible < state.Quorum(a) {
			return errs.New(errs.Conflict, "cannot run workflow %s: too few users may approve step %s: %d of the %d required",
				run.GetWorkflow(), step.GetName(), eligible, state.Quorum(a)).WithHint("relax the approval, or give more users the role")
		}
	}
	return nil
}

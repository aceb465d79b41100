package console

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/attention"
	"github.com/provisionr/provisionr/internal/status/runplan"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// digest hashes the lines that a form shows. The form submits the hash, because a browser would not send the lines back unchanged.
func digest(lines []string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", lines)))
}

// checkShown returns an error unless the submitted form carries the given digest, which means that the user saw the current steps.
func (r *request) checkShown(digest string) error {
	if r.FormValue("shown") != digest {
		return errs.New(errs.Conflict, "the steps have changed since you opened this page").WithHint("review them again")
	}
	return nil
}

func (r *request) plannedSteps(ctx context.Context) ([]*provisionrv1.StepPlan, error) {
	plan, err := r.workflows.RunWorkflow(ctx, &provisionrv1.RunWorkflowRequest{Name: r.name(), Parameters: r.parameters(), DryRun: true})
	return plan.GetPlan(), err
}

// proposeStart builds the two forms for starting a workflow. The first asks for its parameters, if it has any. The second shows the
// planned steps for confirmation, and asks for the secret parameters.
func proposeStart(ctx context.Context, r *request) (*proposal, error) {
	w, errWorkflow := r.workflows.GetWorkflow(ctx, &provisionrv1.GetObjectRequest{Name: r.name(), Consistency: localRead})
	pools, errPools := r.pools.ListPools(ctx, &provisionrv1.ListPoolsRequest{Consistency: localRead})
	if err := cmp.Or(errWorkflow, errPools); err != nil {
		return nil, err
	}
	form := &proposal{
		method: provisionrv1.WorkflowService_RunWorkflow_FullMethodName, title: "Start " + nameOf(w),
		parents: append(workflowParents(), workflowLink(nameOf(w))),
	}
	var secrets []field
	form.Fields, secrets = parameterFields(w.GetSpec(), namesOf(pools.GetPools()))
	if !r.reviewing() && len(form.Fields) > 0 {
		return form, nil
	}
	steps, err := r.plannedSteps(ctx)
	if err != nil {
		return form, err
	}
	form.Fields = secrets
	form.Plan = steps
	form.Pinned = map[string]any{"shown": runplan.Fingerprint(steps...)}
	form.Button = "Start"
	args, values := []string{nameOf(w)}, r.parameters()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		form.Pinned[parameterPrefix+name] = values[name]
		form.Effects = append(form.Effects, fmt.Sprintf("%s is set to %q", name, values[name]))
		args = append(args, "-p", name+"="+values[name])
	}
	form.command = command("workflow run", args...)
	return form, nil
}

func startWorkflow(ctx context.Context, r *request) (*page, error) {
	steps, err := r.plannedSteps(ctx)
	if err := cmp.Or(err, r.checkShown(runplan.Fingerprint(steps...))); err != nil {
		return nil, err
	}
	parameters := r.parameters()
	maps.Copy(parameters, r.fieldsWith(secretPrefix))
	result, err := r.workflows.RunWorkflow(ctx, &provisionrv1.RunWorkflowRequest{Name: r.name(), Parameters: parameters, Key: r.requestID()})
	return redirectWithNotice("/runs/"+nameOf(result.GetRun()), "The run has started."), err
}

func runParents(run string) []link {
	return append(workflowParents(), link{Text: run, URL: "/runs/" + run})
}

// getGate returns the pending request for approval of the run that the URL names. It is an error if there is none.
func (r *request) getGate(ctx context.Context) (*provisionrv1.Gate, error) {
	run, err := r.getRun(ctx)
	if err == nil && attention.Gate(run) == nil {
		err = errs.New(errs.Conflict, "there is nothing to approve: %s", runstate.Describe(nameOf(run), run.GetState(), run.GetReason()))
	}
	return attention.Gate(run), err
}

// proposeAnswer builds the form for approving or rejecting a run.
func proposeAnswer(ctx context.Context, r *request) (*proposal, error) {
	gate, err := r.getGate(ctx)
	if err != nil {
		return nil, err
	}
	return &proposal{
		method: provisionrv1.WorkflowService_AnswerApproval_FullMethodName, title: "Approve or reject " + r.name(),
		parents: runParents(r.name()), command: command("workflow approve", r.name()),
		// The comment is a textarea, because pressing Enter in a text input would submit the form and approve the run.
		Fields: []field{{Name: "comment", Label: "Comment", Type: "textarea", Help: "Required for a rejection. It is recorded with your name."}},
		Gate:   gate, Pinned: map[string]any{"shown": digest(gate.GetShown())}, Button: "Approve", Reject: true,
	}, nil
}

func answerRun(ctx context.Context, r *request) (*page, error) {
	gate, err := r.getGate(ctx)
	if err := cmp.Or(err, r.checkShown(digest(gate.GetShown()))); err != nil {
		return nil, err
	}
	approve, comment := !r.Form.Has("reject"), strings.TrimSpace(r.FormValue("comment"))
	if !approve && comment == "" {
		return nil, errs.New(errs.Invalid, "a rejection needs a reason").WithHint("write it in the comment")
	}
	_, err = r.workflows.AnswerApproval(ctx, &provisionrv1.AnswerApprovalRequest{Name: r.name(), Approve: approve, Comment: comment, Shown: gate.GetShown()})
	return redirectWithNotice("/runs/"+r.name(), "Your answer is recorded."), err
}

// describeSteering returns the button label and the explanation for an action on a run: pause, resume, retry, skip or cancel.
func describeSteering(verb string) (label, effect string) {
	switch verb {
	case "pause":
		return "Pause", "nothing new starts until you resume"
	case "resume":
		return "Resume", "the run continues where it stopped"
	case "retry":
		return "Retry", "what failed runs again, even if the first attempt took effect"
	case "skip":
		return "Skip", "the run continues without what failed"
	}
	return "Cancel run", "running commands are stopped, undo steps run, and the run ends"
}

func proposeSteer(ctx context.Context, r *request) (*proposal, error) {
	run, err := r.getRun(ctx)
	if err != nil {
		return nil, err
	}
	verb := r.PathValue("action")
	if !slices.Contains(steeringVerbs(run), verb) {
		return nil, errs.New(errs.Conflict, "this action is not available: %s", runstate.Describe(nameOf(run), run.GetState(), ""))
	}
	label, effect := describeSteering(verb)
	return &proposal{
		method: provisionrv1.WorkflowService_SteerWorkflowRun_FullMethodName, title: label + " " + nameOf(run),
		parents: runParents(nameOf(run)), command: command("workflow "+verb, nameOf(run)),
		Effects: []string{effect}, Fields: reasonField(), Button: label,
	}, nil
}

func steerRun(ctx context.Context, r *request) (*page, error) {
	_, err := r.workflows.SteerWorkflowRun(ctx, &provisionrv1.SteerWorkflowRunRequest{
		Name: r.name(), Action: r.PathValue("action"), Reason: r.FormValue("reason"), RequestId: r.requestID(),
	})
	return redirectWithNotice("/runs/"+r.name(), ""), err
}

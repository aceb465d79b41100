package converge

import (
	"cmp"
	"errors"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxEvidence bounds the lines of a failure's evidence, and maxLine the bytes of each line and of its cause.
	maxEvidence = 12
	maxLine     = 400
)

// Failure is a structured error for operators: the cause, evidence such as log lines, what happens next, and a command to run. See the
// fields of the same names in agent.v1.Failure.
type Failure struct {
	Kind          agentv1.FailureKind
	Cause         string
	Evidence      []string
	Next, Command string
}

func (f *Failure) Error() string { return f.Cause }

// Of converts f to the proto message for the named resource, truncated to the limits of a report.
func (f *Failure) Of(resource string) *agentv1.Failure {
	out := &agentv1.Failure{
		Kind: f.Kind, Subject: resource, Cause: text.Clip(f.Cause, maxLine), Next: text.Clip(f.Next, maxLine), Command: f.Command,
	}
	for _, line := range f.Evidence[max(0, len(f.Evidence)-maxEvidence):] {
		out.Evidence = append(out.Evidence, text.Clip(line, maxLine))
	}
	return out
}

// Failure describes why the resource failed. It returns nil if the resource matches, is only waiting, or was left unchanged because of
// audit mode or an operator's hold. For a blocked resource, it returns the failure of the resource that blocks it.
func (o *Outcome) Failure() *agentv1.Failure {
	resource, err := o.Resource, o.Err
	if b, ok := errors.AsType[*blockedError](err); ok {
		resource, err = b.by, b.why
	}
	if err == nil || errors.Is(err, ErrTurn) || errors.Is(err, ErrAudit) || errors.Is(err, ErrHeld) || errors.Is(err, ErrPending) {
		return nil
	}
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Why.Of(r.Subject)
	}
	if f, ok := errors.AsType[*Failure](err); ok {
		return f.Of(resource)
	}
	lines := strings.Split(strings.TrimSpace(err.Error()), "\n")
	// The error's hint replaces the default text, because a report has no other field for it and a retry rarely fixes such an error.
	next := cmp.Or(errs.HintOf(err), "the agent tries again, at least once a minute")
	f := Failure{Kind: agentv1.FailureKind_FAILURE_KIND_STEP, Cause: lines[0], Evidence: lines[1:], Next: next}
	return f.Of(resource)
}

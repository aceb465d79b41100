package prove

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Round is the context shared by all proofs in one verification of the machine. A proof verifies one assumption of the manifest, and
// returns a Verdict: proven, failed or unprovable. Besides observing the machine directly, it can consult the checks of the resources
// (files, packages and so on) that the agent manages.
type Round struct {
	*Prover
	State *desired.State
	// Run returns the results of the resource checks. It waits for them until the proofs' deadline.
	Run func() (*converge.Run, error)
	// Shared caches lookups that several proofs need.
	Shared sync.Map
}

// startCheck starts one resource check that all proofs share. join waits for it to end.
func (p *Prover) startCheck(ctx context.Context) (run func() (*converge.Run, error), join func()) {
	var r *converge.Run
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		r, err = p.check(ctx)
	}()
	return func() (*converge.Run, error) {
		select {
		case <-done:
		case <-ctx.Done():
		}
		// Prefer the result to the deadline, because a proof that sets Patient may call this after the deadline.
		select {
		case <-done:
			return r, err
		default:
			return nil, errors.New("the resources are still being checked")
		}
	}, func() { <-done }
}

func (p *Prover) check(ctx context.Context) (*converge.Run, error) {
	if p.Results == nil {
		return nil, errors.New("the resources have not been checked")
	}
	run, err := p.Results(ctx)
	if err == nil && run == nil {
		err = errors.New("the resources have not been checked yet")
	}
	return run, err
}

// Resources returns a verdict on whether all resources of the given kinds, such as "file", match the desired state. what names them in
// the verdict's text, as in "files as desired".
func (p *Round) Resources(what string, kinds ...string) Verdict {
	expected := what + " as desired"
	r, err := p.Run()
	if err != nil {
		return Unprovable(expected, "not known: "+FirstLine(err.Error()), "wait for the agent's next run")
	}
	v := Proven(expected, "as desired")
	failing := false
	// Backward, so that the first difference is the one that remains. A failure outranks any other difference. A deferred change is
	// named only if no resource is failing.
	for _, o := range slices.Backward(r.Outcomes) {
		kind, _, _ := strings.Cut(o.Resource, "/")
		if !slices.Contains(kinds, kind) || (failing && o.Deferred()) {
			continue
		}
		failing = failing || o.Failing()
		switch f := o.Failure(); {
		// A refused change leaves the resource as it was, so the cases below treat it as an ordinary difference.
		case f != nil && !o.Refused():
			v = FailedWith(expected, f)
		// Keep the failure that was already found.
		case v.Failure != nil:
		case errors.Is(o.Err, converge.ErrHeld) && o.Diff != "":
			v = Failed(expected, o.Resource+": "+summary(o.Diff), "the agent repairs it when the hold ends")
		case o.Err != nil && !errors.Is(o.Err, converge.ErrAudit):
			v = Failed(expected, o.Resource+": "+FirstLine(o.Err.Error()), "see the machine's events")
		case o.Diff != "" && !o.Changed:
			v = Failed(expected, o.Resource+": "+summary(o.Diff), Repairs)
		}
	}
	return v
}

// summary returns the first line of a diff. If that only introduces the changed lines, it becomes a sentence.
func summary(diff string) string {
	line, isHeading := strings.CutSuffix(FirstLine(diff), ":")
	if isHeading {
		return line + " differs"
	}
	return line
}

// UnlessFailing returns the observed verdict seen, unless a resource of the kind is [Failing]. In that case it returns the resources'
// verdict.
func (p *Round) UnlessFailing(kind string, seen Verdict) Verdict {
	v := p.Resources(kind+" settings", kind)
	if v.State != agentv1.ProofState_PROOF_STATE_FAILED {
		return seen
	}
	if last, err := p.Run(); err == nil && !Failing(last, kind) {
		return seen
	}
	return v
}

// Failing reports whether a resource of the kind has an error, including a difference in audit mode. A change that is only deferred or
// was refused by validation is not treated as an error.
func Failing(run *converge.Run, kind string) bool {
	return slices.ContainsFunc(run.Outcomes, func(o converge.Outcome) bool {
		return strings.HasPrefix(o.Resource, kind+"/") && o.Failing()
	})
}

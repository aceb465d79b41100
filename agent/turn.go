package agent

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxInterrupts bounds the interruptions in a report, and maxInterrupt the bytes of each.
	maxInterrupts = 16
	maxInterrupt  = 255
)

// interrupted returns the distinct interruptions that wait for the machine's turn.
func interrupted(run *converge.Run) []string {
	var list []string
	for _, o := range run.Outcomes {
		if what := text.Clip(o.Interrupts, maxInterrupt); what != "" && !slices.Contains(list, what) && len(list) < maxInterrupts {
			list = append(list, what)
		}
	}
	return list
}

// turnMessage says why a machine that waits is not converged.
func turnMessage(interrupts []string) string {
	return clip(converge.ErrTurn.Error() + ": " + strings.Join(interrupts, "; "))
}

// waitingKinds returns the kinds of resources that a proof covers, if those can wait for a turn. In a hold, and while the package
// lock is pending, all can.
func waitingKinds(assumption string, all bool) []string {
	for _, q := range Proofs() {
		if (q.Waits || all) && q.Name.Assumption() == assumption {
			return q.Covers
		}
	}
	return nil
}

// excuseDeferred passes proofs that fail only because a change is deferred. The machine still works as before and must stay in
// service; its report shows that it has not converged. A proof that names a failure, such as a unit that is down, is never excused.
func excuseDeferred(set []*agentv1.Proof, run *converge.Run) {
	if run == nil {
		return
	}
	for _, p := range set {
		if p.State != agentv1.ProofState_PROOF_STATE_FAILED || p.Failure != nil && !prove.WarnsOfExpiry(p) {
			continue
		}
		if why := onlyWaits(run, waitingKinds(p.Assumption, run.Held || run.AwaitsLock())); why != "" {
			p.State, p.Found, p.Remedy = agentv1.ProofState_PROOF_STATE_PROVEN, text.Clip("as before: "+why, maxInterrupt), ""
		}
	}
}

// dropWarningsOfUnproven removes the warning about an expiry from proofs that do not hold, where servers would take it for the cause.
func dropWarningsOfUnproven(set []*agentv1.Proof) {
	for _, p := range set {
		if p.State != agentv1.ProofState_PROOF_STATE_PROVEN && prove.WarnsOfExpiry(p) {
			p.Failure = nil
		}
	}
}

// keepUnreached restores the earlier result of proofs that only find a difference from a new state. Its first run has yet to apply
// or defer that difference, and a round follows the run.
func keepUnreached(set, earlier []*agentv1.Proof) {
	for i, p := range set {
		differs := p.State == agentv1.ProofState_PROOF_STATE_FAILED && p.Failure == nil && waitingKinds(p.Assumption, false) != nil
		if j := slices.IndexFunc(earlier, func(e *agentv1.Proof) bool { return e.Assumption == p.Assumption }); differs && j >= 0 {
			set[i] = earlier[j]
		}
	}
}

// onlyWaits returns why the first deferred resource of the kinds is deferred. It returns "" if none is, or one has failed otherwise.
func onlyWaits(run *converge.Run, kinds []string) (why string) {
	for i := range run.Outcomes {
		o := &run.Outcomes[i]
		kind, _, _ := strings.Cut(o.Resource, "/")
		// A service takes its files back after the run has checked them.
		concerns := slices.Contains(kinds, kind) || o.TakenBack() && slices.Contains(kinds, "file")
		if o.Err == nil || !concerns {
			continue
		}
		if !o.Deferred() {
			return ""
		}
		if why == "" {
			why = o.Resource + " " + o.Err.Error()
		}
	}
	return why
}

package agent

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// maxInterrupts bounds what a report says to be held back, maxInterrupt each of them in bytes.
	maxInterrupts = 16
	maxInterrupt  = 255
)

// interrupted returns what a machine that waits for its turn would interrupt, each once.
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

// kinds are those of the resources that a proof looks at, where some of them may wait for a turn.
var kinds = map[string][]string{
	"packages": {"package"}, "files": {"file"}, "users": {"user", "group", "account"}, "downloads": {"download"}, "services": {"service", "daemon"},
	"network": {"network"}, "filesystems": {"filesystem"}, "locale": {"locale"}, "startup": {"startup"},
}

// asBefore mends proofs that are refuted only by what is held back: the machine serves as it did before, and must not be taken out
// of service for it. That the new state is not reached is what the report says.
func asBefore(set []*agentv1.Proof, run *converge.Run) {
	if run == nil {
		return
	}
	for _, p := range set {
		if p.State != agentv1.ProofState_PROOF_STATE_FAILED {
			continue
		}
		if why := onlyWaits(run, kinds[p.Assumption]); why != "" {
			p.State, p.Found, p.Remedy = agentv1.ProofState_PROOF_STATE_PROVEN, text.Clip("as before: "+why, maxInterrupt), ""
		}
	}
}

// onlyWaits returns what the first resource of the kinds waits for, or "" where none does, or one of them failed.
func onlyWaits(run *converge.Run, kinds []string) (why string) {
	for i := range run.Outcomes {
		o := &run.Outcomes[i]
		kind, _, _ := strings.Cut(o.Resource, "/")
		if o.Err == nil || !slices.Contains(kinds, kind) {
			continue
		}
		if !o.Waits() {
			return ""
		}
		if why == "" {
			why = o.Resource + " " + o.Err.Error()
		}
	}
	return why
}

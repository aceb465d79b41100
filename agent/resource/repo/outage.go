package repo

import (
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// warnOfOutage returns v, the result of checking the machine's repositories, with a warning attached if the check passed but the last
// apt-get update could not reach a repository. Setting v.Failure without changing v.State makes it a warning: the check still passes,
// because the installed packages keep working.
func warnOfOutage(p *prove.Round, v prove.Verdict) prove.Verdict {
	last, err := packager.LastUpdate(p.Host)
	if err != nil || last.Outage == "" || v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	warning := converge.Failure{
		Kind: agentv1.FailureKind_FAILURE_KIND_STEP, Cause: last.Outage,
		Next:    "the installed packages keep working, and the agent tries again every hour",
		Command: "provisionr exec " + p.State.Machine.GetName() + " -- apt-get update",
	}
	v.Failure = warning.Of("archives/apt")
	return v
}

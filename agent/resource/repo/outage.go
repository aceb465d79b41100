package repo

import (
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// warnOfOutage adds a warning to the result of a successful proof if apt's last update could not reach an archive.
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

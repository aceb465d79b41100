package prove

import (
	"cmp"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Repairs is the remedy for most differences: the agent repairs them itself.
const Repairs = "the agent repairs it in its next run"

// Verdict is the result of a proof.
type Verdict struct {
	State                   agentv1.ProofState
	Expected, Found, Remedy string
	// Failure is set if more is known about a failed proof than what was found.
	Failure *agentv1.Failure
	// StillServes is set on a failed proof of services or of a peer's firewall if clients are served all the same.
	StillServes bool
}

// Proven is the verdict on an assumption that holds.
func Proven(expected, found string) Verdict {
	return Verdict{State: agentv1.ProofState_PROOF_STATE_PROVEN, Expected: expected, Found: found}
}

// Failed is the verdict on an assumption that does not hold.
func Failed(expected, found, remedy string) Verdict {
	return Verdict{State: agentv1.ProofState_PROOF_STATE_FAILED, Expected: expected, Found: found, Remedy: remedy}
}

// FailedWith is a failed verdict that leads with the failure's cause.
func FailedWith(expected string, f *agentv1.Failure) Verdict {
	v := Failed(expected, f.Cause+" ("+f.Subject+")", "see "+cmp.Or(f.Command, "the machine's events"))
	v.Failure = f
	return v
}

// Unprovable is the verdict when the answer is not available now, or on this machine.
func Unprovable(expected, found, remedy string) Verdict {
	return Verdict{State: agentv1.ProofState_PROOF_STATE_UNPROVABLE, Expected: expected, Found: found, Remedy: remedy}
}

// Both combines a resource's own check with an independent observation. Either can fail the proof. The observation alone proves it if the
// resource has not been checked yet.
func Both(resource, seen Verdict) Verdict {
	switch {
	case resource.State == agentv1.ProofState_PROOF_STATE_FAILED, seen.Expected == "":
		return resource
	case seen.State == agentv1.ProofState_PROOF_STATE_PROVEN && seen.Found == "":
		seen.Found = resource.Found
	}
	return seen
}

// Blind is the verdict when the observation itself fails.
func Blind(expected string, err error) Verdict {
	return Unprovable(expected, "cannot look: "+FirstLine(err.Error()), "see dmesg on the machine, and the agent's log")
}

// Noting adds to a proven verdict what an operator should know although the manifest allows it.
func (v Verdict) Noting(what string, names []string) Verdict {
	if v.State == agentv1.ProofState_PROOF_STATE_PROVEN && len(names) > 0 {
		v.Found += "; " + what + ": " + strings.Join(names, ", ")
	}
	return v
}

// Advising is Noting with a remedy, which makes `verify` show the note.
func (v Verdict) Advising(what string, names []string, remedy string) Verdict {
	if v.State == agentv1.ProofState_PROOF_STATE_PROVEN && len(names) > 0 {
		v.Remedy = strings.TrimPrefix(v.Remedy+"; "+remedy, "; ")
	}
	return v.Noting(what, names)
}

// Nothing is the verdict when there is nothing to observe, so that the resource's check decides.
var Nothing = Verdict{}

// Mismatch fails a proof with a list of problems, or proves it if the list is empty.
func Mismatch(expected string, wrong []string, remedy string) Verdict {
	if len(wrong) > 0 {
		return Failed(expected, strings.Join(wrong, "; "), remedy)
	}
	return Proven(expected, expected)
}

// SharedKernel is the verdict on a kernel setting in a container.
func SharedKernel(expected string) Verdict {
	return Unprovable(expected, "it belongs to the host's kernel, which this machine shares", "use provider qemu, where a machine has its own kernel")
}

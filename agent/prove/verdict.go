package prove

import (
	"cmp"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Repairs is the remedy for most differences: the agent repairs them itself.
const Repairs = "the agent repairs it in its next run"

// Verdict is the result of verifying one assumption about a machine: its state, what was expected, what was found, and how to fix it.
type Verdict struct {
	State                   agentv1.ProofState
	Expected, Found, Remedy string
	// Failure, if set, has structured details such as log lines.
	Failure *agentv1.Failure
	// StillServes is set on a failed proof of services or of a peer's firewall if the machine nevertheless serves its clients.
	StillServes bool
}

// Proven returns the verdict for an assumption that is true.
func Proven(expected, found string) Verdict {
	return Verdict{State: agentv1.ProofState_PROOF_STATE_PROVEN, Expected: expected, Found: found}
}

// Failed returns the verdict for an assumption that is false.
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

// Both combines two verdicts on one assumption: resource, from the check of the code that applies the setting, and seen, from an
// independent observation such as reading /proc. Either can fail the proof. The observation alone proves it if the resource has not
// been checked yet.
func Both(resource, seen Verdict) Verdict {
	switch {
	// An empty Expected means that there was nothing to observe (see Nothing).
	case resource.State == agentv1.ProofState_PROOF_STATE_FAILED, seen.Expected == "":
		return resource
	case seen.State == agentv1.ProofState_PROOF_STATE_PROVEN && seen.Found == "":
		seen.Found = resource.Found
	}
	return seen
}

// CannotObserve returns an unprovable verdict for an observation that itself failed with err.
func CannotObserve(expected string, err error) Verdict {
	return Unprovable(expected, "cannot look: "+FirstLine(err.Error()), "see dmesg on the machine, and the agent's log")
}

// Noting appends the note "what: names" to a proven verdict, unless names is empty. It is for findings that the manifest allows but
// that an operator should know about.
func (v Verdict) Noting(what string, names []string) Verdict {
	if v.State == agentv1.ProofState_PROOF_STATE_PROVEN && len(names) > 0 {
		v.Found += "; " + what + ": " + strings.Join(names, ", ")
	}
	return v
}

// Advising is like Noting, but also adds a remedy, which makes the `verify` command show the note.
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

package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// KeepsRunning says what becomes of an adopted machine that is deleted or replaced.
const KeepsRunning = "an adopted host keeps running with its data, the agent, and the pool's firewall and sshd settings; " +
	"to restore its own, run `provisionr machine leave` first, or `provisionr-agent leave` on it afterwards"

// AuditSubject is the subject of the failure of a machine that only audits, although its pool enforces.
const AuditSubject = "audit"

// Audits reports whether a failure only says that its machine waits for `machine enforce`. Only that one has no kind: a user's check
// may have the same subject.
func Audits(f *provisionrv1.Failure) bool {
	return f.GetSubject() == AuditSubject && f.GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNSPECIFIED
}

// AuditRemedies are the next steps for such a machine.
func AuditRemedies(machine string) []*provisionrv1.Remedy {
	return []*provisionrv1.Remedy{
		{Command: "provisionr plan --machines", Effect: "shows what enforcing would change"},
		{Command: "provisionr machine enforce " + machine, Effect: "names the losses, asks, and applies the pool"},
	}
}

package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// KeepsRunning tells the user what happens when an adopted machine (an existing host that was added to a pool) is deleted or replaced.
const KeepsRunning = "an adopted host keeps running with its data, the agent, and the pool's firewall and sshd settings; " +
	"to restore its own, run `provisionr machine leave` first, or `provisionr-agent leave` on it afterwards"

// AuditSubject is the subject of the failure that is reported for a machine in audit mode, in which the agent reports differences but
// does not apply them, while its pool is set to enforce its configuration.
const AuditSubject = "audit"

// Audits reports whether a failure only means that its machine is in audit mode and waits for `machine enforce`. A user's check may
// have the same subject, so the failure is also recognised by having no kind.
func Audits(f *provisionrv1.Failure) bool {
	return f.GetSubject() == AuditSubject && f.GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNSPECIFIED
}

// AuditRemedies returns the commands to suggest for a machine in audit mode.
func AuditRemedies(machine string) []*provisionrv1.Remedy {
	return []*provisionrv1.Remedy{
		{Command: "provisionr plan --machines", Effect: "shows what enforcing would change"},
		{Command: "provisionr machine enforce " + machine, Effect: "names the losses, asks, and applies the pool"},
	}
}

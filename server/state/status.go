package state

import (
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// PhaseName returns a phase's display name, such as "booting".
func PhaseName(p provisionrv1.Phase) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "PHASE_"))
}

// Moment formats a time in UTC for use in a message.
func Moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// Sentence joins an error's message and hint.
func Sentence(err *errs.Error) string {
	if err.Hint == "" {
		return err.Message
	}
	return err.Message + ": " + err.Hint
}

// FailureFromText builds a structured failure from an error that an agent reports as plain text. The first line becomes the cause.
func FailureFromText(subject, message string) *provisionrv1.Failure {
	lines := strings.Split(strings.TrimSpace(message), "\n")
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: subject, Cause: lines[0], Evidence: lines[1:], Next: "the agent tries again",
	}
}

// Retriable returns the IDs of a pool's machines on which a systemd unit has failed, and whose agent supports retries. Such an agent
// rolls the service's files back, and tries them again only on request.
func (s *Snapshot) Retriable(pool string) (ids []string) {
	for m := range s.MachinesOf(pool) {
		agent := m.GetStatus().GetAgent()
		unitFailed := agent.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNIT
		if unitFailed && !replay.AgentsRetryUnasked.At(agent.GetLevel()) {
			ids = append(ids, m.GetMetadata().GetName())
		}
	}
	return ids
}

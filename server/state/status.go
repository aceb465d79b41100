package state

import (
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// PhaseName returns a phase's display name, such as "booting".
func PhaseName(p provisionrv1.Phase) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "PHASE_"))
}

// Moment formats a time for a sentence.
func Moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// Sentence joins an error's message and hint.
func Sentence(err *errs.Error) string {
	if err.Hint == "" {
		return err.Message
	}
	return err.Message + ": " + err.Hint
}

// FailureFromText returns the failure of a step of which an older agent sends only a message. Its first line is the cause.
func FailureFromText(subject, message string) *provisionrv1.Failure {
	lines := strings.Split(strings.TrimSpace(message), "\n")
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: subject, Cause: lines[0], Evidence: lines[1:], Next: "the agent tries again",
	}
}

// Retriable returns the IDs of a pool's machines on which a service fails in a way that makes the agent take its files back.
func (s *Snapshot) Retriable(pool string) (ids []string) {
	for m := range s.MachinesOf(pool) {
		agent := m.GetStatus().GetAgent()
		rejects := agent.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNIT
		if rejects && min(agent.GetLevel(), s.FeatureLevel()) >= levelRetries {
			ids = append(ids, m.GetMetadata().GetName())
		}
	}
	return ids
}

package prove

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/pki/expiry"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxExpiries limits the keys and certificates that one warning lists. The ones that expire first are listed.
const maxExpiries = 12

// Expiry is the deadline of a key or certificate that the agent installs but cannot renew.
type Expiry struct {
	expiry.Deadline
	// Subject is the resource, as KIND/NAME.
	Subject string
	// Remedy says how to replace it. Command does that, and may be empty.
	Remedy, Command string
}

// expiryWarning returns a warning if keys or certificates covered by q have expired or expire soon, and otherwise nil. The earliest is
// the warning's cause, and the others are its evidence.
func (p *Round) expiryWarning(q Proof, now time.Time) *agentv1.Failure {
	// If a third party's key makes a parser panic, lose only the warning, and not the proof on every machine of the pool.
	defer func() { _ = recover() }()
	due := slices.DeleteFunc(q.Expiries(p), func(e Expiry) bool { return !e.Due(now) })
	if len(due) == 0 {
		return nil
	}
	slices.SortStableFunc(due, func(a, b Expiry) int { return a.At.Compare(b.At) })
	due = slices.Compact(due)
	first := due[0]
	warning := &agentv1.Failure{
		Kind: agentv1.FailureKind_FAILURE_KIND_EXPIRY, Subject: first.Subject, Cause: first.Describe(now), Next: first.Remedy, Command: first.Command,
	}
	for _, e := range due[1:min(len(due), maxExpiries)] {
		warning.Evidence = append(warning.Evidence, expiry.Line(e.Subject, e.Describe(now), e.Remedy))
	}
	return warning
}

// WarnsOfExpiry reports whether a proof's failure is only a warning, which says nothing about whether the proof holds.
func WarnsOfExpiry(p *agentv1.Proof) bool {
	return p.GetFailure().GetKind() == agentv1.FailureKind_FAILURE_KIND_EXPIRY
}

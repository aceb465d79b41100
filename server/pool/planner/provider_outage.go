package planner

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// unansweredFor is how long listing may fail before the machines' status shows it.
	unansweredFor = 2 * time.Minute
	// maxProviderErrorBytes limits a provider's error within a reason, in bytes.
	maxProviderErrorBytes = 512
)

// Unanswered records since when, and why, requests to list a provider's instances have been failing.
type Unanswered struct {
	Since time.Time
	Why   string
}

// Note records a failed request. The error text is updated only during the first unansweredFor, because the first error may just mean
// that the provider was still starting. After that it is frozen: errors differ in ports and IDs, and each new text would be written to
// every machine's status.
func (u *Unanswered) Note(why string, now time.Time) {
	if u.Since.IsZero() {
		u.Since = now
	}
	if now.Sub(u.Since) < unansweredFor {
		u.Why = why
	}
}

// providerOutage describes a lasting outage of a provider, or returns "".
func (p *planner) providerOutage(name string) string {
	if p.Listings[name].Complete {
		return ""
	}
	if owner := spec.Owner(p.Snapshot.Provider(name)); owner != "" && p.Snapshot.Member(owner) == nil {
		return fmt.Sprintf("only server %s could reach it, which is no longer a member", owner)
	}
	if why := cmp.Or(state.AccountFault(p.Snapshot.Provider(name)), p.Unauthorized[name]); why != "" {
		return why
	}
	u, failing := p.ListFailures[name]
	if !failing || !p.due(u.Since.Add(unansweredFor)) {
		return ""
	}
	return fmt.Sprintf("no answer since %s: %s", u.Since.UTC().Format(time.RFC3339), text.Head(u.Why, maxProviderErrorBytes))
}

// outageMark separates a machine's own reason from the part that showProviderOutage adds.
const outageMark = "; waiting: "

// baseReason returns a machine's reason without the suffix that showProviderOutage adds.
func baseReason(m *provisionrv1.Machine) string {
	why, _, _ := strings.Cut(m.GetStatus().GetReason(), outageMark+outagePrefix(m))
	return why
}

func outagePrefix(m *provisionrv1.Machine) string {
	return "provider " + m.GetSpec().GetProvider() + " cannot be reached: "
}

// showProviderOutage shows in a machine's status why its provider does not answer, and reports whether the status changes.
func (p *planner) showProviderOutage(m *provisionrv1.Machine) bool {
	name, set := m.GetSpec().GetProvider(), keepPhase(m)
	set.Reason = baseReason(m)
	var f *provisionrv1.Failure
	if why := p.providerOutage(name); why != "" {
		f = Obstacle(m, outagePrefix(m)+why+fmt.Sprintf("; if it is gone for good, `provisionr provider lost %s` gives its machines up", name), p.now)
		set.Reason += outageMark + f.GetCause()
	}
	if m.GetStatus().GetPhase() == terminating {
		set.Failure = f // An unreachable machine keeps its own failure, the disconnected agent.
	}
	if set.Reason == m.GetStatus().GetReason() && proto.Equal(set.Failure, m.GetStatus().GetFailure()) {
		return false
	}
	p.setPhase(set)
	return true
}

// showLaunchOutage shows a provider's outage in the status of a machine that is waiting to be launched.
func (p *planner) showLaunchOutage(m *provisionrv1.Machine) {
	name := m.GetSpec().GetProvider()
	why := p.providerOutage(name)
	if owner := spec.Owner(p.Snapshot.Provider(name)); owner != "" && p.Snapshot.Member(owner) == nil {
		why = fmt.Sprintf("provider %s runs on server %s, which is no longer a member: apply it with another owner, or move the pool to another provider", name, owner)
	}
	if why != "" {
		p.showWaiting(m, why)
	}
}

// mayStillExist reports whether a machine that was declared lost may still exist. Its record is kept until the provider confirms its absence.
func (p *planner) mayStillExist(m *provisionrv1.Machine) bool {
	name := m.GetSpec().GetProvider()
	_, listed := p.Listings[name].Instances[m.GetMetadata().GetName()]
	return m.GetStatus().GetLost() && p.Snapshot.Provider(name) != nil && (!p.Listings[name].Complete || listed)
}

package reconcile

import (
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// unansweredFor is how long a provider may be without a complete list before its machines say so.
	unansweredFor = 2 * time.Minute
	// maxWhy bounds what a reason has of a provider's error, in bytes.
	maxWhy = 512
)

// Unanswered is since when, without a break, a provider has given no complete list, and the first error.
type Unanswered struct {
	Since time.Time
	Why   string
}

// severed says why nothing can be done about a provider's machines for now, if that lasts.
func (p *planner) severed(name string) string {
	if p.Listings[name].Known {
		return ""
	}
	if owner := spec.Owner(p.Snapshot.Provider(name)); owner != "" && p.Snapshot.Member(owner) == nil {
		return fmt.Sprintf("only server %s could reach it, which is no longer a member", owner)
	}
	if why := p.Unauthorized[name]; why != "" {
		return why
	}
	u, failing := p.Unanswered[name]
	if !failing || !p.due(u.Since.Add(unansweredFor)) {
		return ""
	}
	why := strings.ToValidUTF8(u.Why[:min(len(u.Why), maxWhy)], "")
	return fmt.Sprintf("no answer since %s: %s", u.Since.UTC().Format(time.RFC3339), why)
}

// cause is why a machine is in its phase, without what tell adds.
func cause(m *provisionrv1.Machine) string {
	why, _, _ := strings.Cut(m.GetStatus().GetReason(), told(m))
	return why
}

func told(m *provisionrv1.Machine) string {
	return "; " + state.Waiting + "provider " + m.GetSpec().GetProvider() + " cannot be reached: "
}

// showProviderOutage shows in a machine's status why its provider does not answer, and reports whether the status changes.
func (p *planner) showProviderOutage(m *provisionrv1.Machine) bool {
	name := m.GetSpec().GetProvider()
	reason := cause(m)
	if why := p.severed(name); why != "" {
		reason += told(m) + why + fmt.Sprintf("; if it is gone for good, `provisionr provider lost %s` gives its machines up", name)
	}
	if reason == m.GetStatus().GetReason() {
		return false
	}
	set := setPhase(m, m.GetStatus().GetPhase(), reason, time.Time{})
	set.Deadline = m.GetStatus().GetDeadline()
	p.add(Action{Op: Move, Machine: m.GetMetadata().GetName(), Phase: set})
	return true
}

// postponed has a machine that is yet to be launched say what it waits for where its provider cannot be reached.
func (p *planner) postponed(m *provisionrv1.Machine) {
	name := m.GetSpec().GetProvider()
	why := p.severed(name)
	if owner := spec.Owner(p.Snapshot.Provider(name)); owner != "" && p.Snapshot.Member(owner) == nil {
		why = fmt.Sprintf("provider %s runs on server %s, which is no longer a member: apply it with another owner, or have the pool use another provider", name, owner)
	}
	if why != "" {
		p.stay(m, why)
	}
}

// returning says that a machine whose record ended without its provider may be there still: the record is kept until the
// provider has said that it is not.
func (p *planner) returning(m *provisionrv1.Machine) bool {
	name := m.GetSpec().GetProvider()
	_, listed := p.Listings[name].Instances[m.GetMetadata().GetName()]
	return m.GetStatus().GetLost() && p.Snapshot.Provider(name) != nil && (!p.Listings[name].Known || listed)
}

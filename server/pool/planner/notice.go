package planner

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// recordNotice plans to record or clear a machine's notice: the provider's announcement of an event such as maintenance or the
// reclaiming of spot capacity. The empty cases leave the record unchanged.
func (p *planner) recordNotice(m *provisionrv1.Machine) {
	listing := p.Listings[m.GetSpec().GetProvider()]
	instance, listed := listing.Instances[m.GetMetadata().GetName()]
	switch recorded := m.GetStatus().GetNotice(); {
	// The provider's list has no live instance of the machine, or has nothing new about it.
	case !listing.Complete, !listed, !startingOrRunning(instance), sameNotice(instance.Notice, recorded):
	case recorded.GetFromAgent(): // The provider's list may never show a notice that the agent reported.
	case m.GetStatus().GetPhase() == draining && !provider.Reclaims(instance.Notice): // Only a reclaim affects a draining machine.
	default:
		p.add(Action{Op: Notice, Machine: m.GetMetadata().GetName(), Notice: instance.Notice})
	}
}

// sameNotice compares kind and time only, since the recorded text may have been clipped.
func sameNotice(listed, recorded *provisionrv1.Notice) bool {
	if listed == nil || recorded == nil {
		return listed == recorded
	}
	return listed.GetKind() == recorded.GetKind() && proto.Equal(listed.GetAt(), recorded.GetAt())
}

// noticeWarning returns the warning for a serving machine that has a notice, including what will happen to the machine.
func (p *planner) noticeWarning(ps *poolState, m *provisionrv1.Machine) *provisionrv1.Failure {
	notice, from := m.GetStatus().GetNotice(), "now"
	if at := notice.GetAt(); at != nil {
		from = "at " + state.Moment(at.AsTime().Add(-replace.NoticeAhead))
	}
	switch {
	case !provider.TakesAway(notice):
		return noticeFailure(m, "the machine keeps its disks, and is not replaced for this")
	case !ps.safety.repair:
		return noticeFailure(m, "the provider takes the machine away, and safety.repairDisabled prevents its replacement")
	case p.reclaimed(m):
		return noticeFailure(m, "its pool has no other machine, so it serves until one is ready or it is time to drain; its data is lost")
	case p.replaceDecision(ps, m).Exclusive:
		return noticeFailure(m, "it is replaced once the provider has taken it away; its data is lost"+p.replaceDecision(ps, m).Exceptions())
	}
	if carried := p.replaceDecision(ps, m).Carried(); carried != "" {
		return noticeFailure(m, fmt.Sprintf("its replacement starts %s, and gets %s; its other data is lost", from, carried))
	}
	return noticeFailure(m, fmt.Sprintf("its replacement starts %s; its data is lost", from))
}

// noticeFailure converts m's notice to a Failure. next describes what will happen to the machine.
func noticeFailure(m *provisionrv1.Machine, next string) *provisionrv1.Failure {
	notice := m.GetStatus().GetNotice()
	cause := "announces " + notice.GetKind()
	if provider.Reclaims(notice) {
		cause = "takes its spot capacity back"
	}
	if at := notice.GetAt(); at != nil {
		cause += " at " + state.Moment(at.AsTime())
	}
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_NOTICE, Subject: "provider/" + m.GetSpec().GetProvider(),
		Cause: strings.TrimSuffix(cause+": "+notice.GetMessage(), ": "), Next: next,
	}
}

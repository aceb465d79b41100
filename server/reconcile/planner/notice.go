package planner

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// noticeAhead is how long before its announced end a machine gets an heir.
const noticeAhead = 10 * time.Minute

// recordNotice plans to record or clear the provider's notice for a machine.
func (p *planner) recordNotice(m *provisionrv1.Machine) {
	listing := p.Listings[m.GetSpec().GetProvider()]
	instance, listed := listing.Instances[m.GetMetadata().GetName()]
	if !listing.Known || !listed || !live(instance) || sameNotice(instance.Notice, m.GetStatus().GetNotice()) {
		return
	}
	p.add(Action{Op: Notice, Machine: m.GetMetadata().GetName(), Notice: instance.Notice})
}

// sameNotice compares kind and time only, since the recorded text may have been clipped.
func sameNotice(listed, recorded *provisionrv1.Notice) bool {
	if listed == nil || recorded == nil {
		return listed == recorded
	}
	return listed.GetKind() == recorded.GetKind() && proto.Equal(listed.GetAt(), recorded.GetAt())
}

// noticeWarning describes a machine's notice, and what comes of it.
func noticeWarning(b *budget, m *provisionrv1.Machine) *provisionrv1.Failure {
	notice := m.GetStatus().GetNotice()
	f := &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_NOTICE, Subject: "provider/" + m.GetSpec().GetProvider(), Cause: "announces " + notice.GetKind(),
	}
	from := "now"
	if at := notice.GetAt(); at != nil {
		f.Cause += " at " + state.Moment(at.AsTime())
		from = "at " + state.Moment(at.AsTime().Add(-noticeAhead))
	}
	f.Cause = strings.TrimSuffix(f.Cause+": "+notice.GetMessage(), ": ")
	switch {
	case !provider.TakesAway(notice):
		f.Next = "the machine keeps its disks, and is not replaced for this"
	case !b.safety.repair:
		f.Next = "the provider takes the machine away, and safety.repairDisabled prevents its replacement"
	case holdsExclusives(b.pool, m):
		f.Next = "it is replaced once the provider has taken it away; its data is lost, except on kept disks"
	default:
		f.Next = fmt.Sprintf("its replacement starts %s; its data is lost", from)
	}
	return f
}

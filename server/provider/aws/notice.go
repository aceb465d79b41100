package aws

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// spotWarning is how long before the interruption of a spot instance its status changes ("Spot Instance interruption
	// notices", EC2 User Guide).
	spotWarning = 2 * time.Minute
	// eventsTTL is how long scheduled events are used again: they are announced hours or days ahead.
	eventsTTL = 5 * time.Minute
)

// interruptionCodes are those of spot requests whose instance is being reclaimed ("Spot request status codes", EC2 User Guide).
var interruptionCodes = []string{"marked-for-termination", "marked-for-stop", "marked-for-hibernation"}

// notices caches EC2's announcements. A failed lookup keeps the previous notices and does not fail the list. The zero value is
// ready for use.
type notices struct {
	mu     sync.Mutex
	events map[string]*provisionrv1.Notice // by instance id
	read   time.Time
	spots  map[string]*provisionrv1.Notice // by spot request id
	silent bool                            // the last look-up failed, and was logged
}

// annotate sets the notices of the listed instances, using at most two lookups. spot maps instance ids to spot request ids.
func (n *notices) annotate(ctx context.Context, p *connected, all []provider.Instance, spot map[string]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var err error
	if len(all) > 0 && time.Since(n.read) > eventsTTL {
		var events map[string]*provisionrv1.Notice
		events, err = p.scheduledEvents(ctx)
		if p.unimplemented(ctx, err, "maintenance is not noticed") {
			err = nil // cache the empty result
		}
		if err == nil {
			n.events, n.read = events, time.Now()
		}
	}
	if len(spot) > 0 {
		spots, spotErr := p.interruptions(ctx)
		switch {
		case spotErr == nil:
			n.spots = spots
		case !p.unimplemented(ctx, spotErr, "interruptions of spot instances are not noticed"):
			err = spotErr
		}
	}
	if err != nil && !n.silent && ctx.Err() == nil {
		p.log.WarnContext(ctx, "notices of interruption or maintenance cannot be read", "error", err)
	}
	n.silent = err != nil
	for at, i := range all {
		// An interruption comes before any maintenance.
		all[at].Notice = n.events[i.ProviderID]
		if request, ok := spot[i.ProviderID]; ok && n.spots[request] != nil {
			all[at].Notice = n.spots[request]
		}
	}
}

// interruptions returns the notices of the cluster's spot requests, by their ids.
func (p *connected) interruptions(ctx context.Context) (map[string]*provisionrv1.Notice, error) {
	all := map[string]*provisionrv1.Notice{}
	pages := ec2.NewDescribeSpotInstanceRequestsPaginator(p.ec2, &ec2.DescribeSpotInstanceRequestsInput{
		Filters: []types.Filter{p.clusterFilter(), filter("status-code", interruptionCodes...)}, MaxResults: awssdk.Int32(pageSize),
	})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, p.classify(ctx, "list spot requests", err)
		}
		for _, r := range page.SpotInstanceRequests {
			if r.Status == nil || !slices.Contains(interruptionCodes, awssdk.ToString(r.Status.Code)) {
				continue
			}
			notice := &provisionrv1.Notice{Kind: provider.NoticeSpot, Message: awssdk.ToString(r.Status.Code)}
			if r.Status.UpdateTime != nil {
				notice.At = timestamppb.New(r.Status.UpdateTime.Add(spotWarning))
			}
			all[awssdk.ToString(r.SpotInstanceRequestId)] = notice
		}
	}
	return all, nil
}

// scheduledEvents returns the notices of all instances of the account with an event to come: the call cannot filter by tag.
func (p *connected) scheduledEvents(ctx context.Context) (map[string]*provisionrv1.Notice, error) {
	all := map[string]*provisionrv1.Notice{}
	pages := ec2.NewDescribeInstanceStatusPaginator(p.ec2, &ec2.DescribeInstanceStatusInput{
		Filters: []types.Filter{filter("event.code", texts(types.EventCode("").Values())...)}, MaxResults: awssdk.Int32(pageSize),
	})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, p.classify(ctx, "list scheduled events", err)
		}
		for _, s := range page.InstanceStatuses {
			if notice := firstEvent(s.Events); notice != nil {
				all[awssdk.ToString(s.InstanceId)] = notice
			}
		}
	}
	return all, nil
}

// firstEvent returns the notice of the earliest event to come that takes the instance away, or else of the earliest event to come.
func firstEvent(events []types.InstanceStatusEvent) (first *provisionrv1.Notice) {
	for _, e := range events {
		description := awssdk.ToString(e.Description)
		if strings.HasPrefix(description, "[Completed]") || strings.HasPrefix(description, "[Canceled]") {
			continue // EC2 lists past events for a week
		}
		notice := &provisionrv1.Notice{Kind: kindOfEvent(e.Code), Message: string(e.Code)}
		if description != "" {
			notice.Message += ": " + description
		}
		if e.NotBefore != nil {
			notice.At = timestamppb.New(*e.NotBefore)
		}
		if first == nil || precedes(notice, first) {
			first = notice
		}
	}
	return first
}

func precedes(a, b *provisionrv1.Notice) bool {
	if provider.TakesAway(a) != provider.TakesAway(b) {
		return provider.TakesAway(a)
	}
	return a.At != nil && (b.At == nil || a.At.AsTime().Before(b.At.AsTime()))
}

// kindOfEvent follows "Scheduled events for Amazon EC2 instances" in the EC2 User Guide. After instance-reboot, system-reboot and
// system-maintenance, which cuts power or network briefly, the instance runs again.
func kindOfEvent(code types.EventCode) string {
	if code == types.EventCodeInstanceStop || code == types.EventCodeInstanceRetirement {
		return provider.NoticeMaintenance
	}
	return provider.NoticeReboot
}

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
	// eventsTTL is how long scheduled events are cached. They are announced hours or days ahead.
	eventsTTL = 5 * time.Minute
)

// interruptionCodes are the status codes of spot requests whose instance is being reclaimed ("Spot request status codes", EC2 User
// Guide).
var interruptionCodes = []string{"marked-for-termination", "marked-for-stop", "marked-for-hibernation"}

// noticeCache caches EC2's advance notices of scheduled maintenance and spot interruptions. If a lookup fails, the previous notices
// remain and the listing of instances still succeeds. The zero value is ready for use.
type noticeCache struct {
	mu            sync.Mutex
	events        map[string]*provisionrv1.Notice // by instance id
	eventsReadAt  time.Time
	spots         map[string]*provisionrv1.Notice // by spot request id
	failureLogged bool                            // the last look-up failed, and was logged
}

// annotate sets the notices of the listed instances, using at most two lookups. spot maps instance ids to spot request ids.
func (n *noticeCache) annotate(ctx context.Context, p *connected, all []provider.Instance, spot map[string]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var err error
	if len(all) > 0 && time.Since(n.eventsReadAt) > eventsTTL {
		var events map[string]*provisionrv1.Notice
		events, err = p.scheduledEvents(ctx)
		if p.unimplemented(ctx, err, "maintenance is not noticed") {
			err = nil // cache the empty result
		}
		if err == nil {
			n.events, n.eventsReadAt = events, time.Now()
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
	if err != nil && !n.failureLogged && ctx.Err() == nil {
		p.log.WarnContext(ctx, "notices of interruption or maintenance cannot be read", "error", err)
	}
	n.failureLogged = err != nil
	for at, i := range all {
		// A spot interruption takes precedence over a maintenance event.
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

// scheduledEvents returns a notice for each instance with an upcoming event, by instance ID. It covers the whole account, because
// DescribeInstanceStatus cannot filter by tag.
func (p *connected) scheduledEvents(ctx context.Context) (map[string]*provisionrv1.Notice, error) {
	all := map[string]*provisionrv1.Notice{}
	pages := ec2.NewDescribeInstanceStatusPaginator(p.ec2, &ec2.DescribeInstanceStatusInput{
		Filters: []types.Filter{filter("event.code", enumStrings(types.EventCode("").Values())...)}, MaxResults: awssdk.Int32(pageSize),
	})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, p.classify(ctx, "list scheduled events", err)
		}
		for _, s := range page.InstanceStatuses {
			if notice := mostUrgentEvent(s.Events); notice != nil {
				all[awssdk.ToString(s.InstanceId)] = notice
			}
		}
	}
	return all, nil
}

// mostUrgentEvent returns the notice of the earliest upcoming event that stops or retires the instance, or else of the earliest
// upcoming event of any kind.
func mostUrgentEvent(events []types.InstanceStatusEvent) (first *provisionrv1.Notice) {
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
		if first == nil || isMoreUrgent(notice, first) {
			first = notice
		}
	}
	return first
}

func isMoreUrgent(a, b *provisionrv1.Notice) bool {
	if provider.TakesAway(a) != provider.TakesAway(b) {
		return provider.TakesAway(a)
	}
	return a.At != nil && (b.At == nil || a.At.AsTime().Before(b.At.AsTime()))
}

// kindOfEvent returns NoticeMaintenance for events that stop or retire the instance. It returns NoticeReboot for events after which the
// instance runs again: instance-reboot, system-reboot, and system-maintenance, which briefly cuts power or network ("Scheduled events
// for Amazon EC2 instances", EC2 User Guide).
func kindOfEvent(code types.EventCode) string {
	if code == types.EventCodeInstanceStop || code == types.EventCodeInstanceRetirement {
		return provider.NoticeMaintenance
	}
	return provider.NoticeReboot
}

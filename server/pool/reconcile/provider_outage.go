package reconcile

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

const (
	// outageAfter is how long lists must fail to be an outage. A provider that is still starting fails for a moment too.
	outageAfter = 30 * time.Second
	// outageRenewal is the minimum time between two updates of an outage's stored cause. Error texts vary in ports and IDs, so every
	// failure would otherwise cause a write.
	outageRenewal = 5 * time.Minute
	// maxOutageCause limits a provider's error, in bytes.
	maxOutageCause = 512
)

// outageRecorder commits when a provider stops and resumes responding, so that every server can show it to users. The planner does not
// use these records.
type outageRecorder struct {
	executor
	name                   string
	failingSince, recorded time.Time
}

// observe handles the result of one attempt to list instances. If the commit fails, it is retried after the next attempt.
func (o *outageRecorder) observe(ctx context.Context, failure error, now time.Time) {
	outage := o.next(o.Store.Read().Provider(o.name).GetOutage(), failure, now)
	if outage == nil || ctx.Err() != nil {
		return
	}
	record := &raftlogv1.RecordOutage{Provider: o.name, Outage: outage}
	if err := o.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordOutage{RecordOutage: record}}); err == nil {
		o.recorded = now
	}
}

// next returns what should replace the stored outage, or nil.
func (o *outageRecorder) next(stored *provisionrv1.ProviderOutage, failure error, now time.Time) *provisionrv1.ProviderOutage {
	ongoing := stored != nil && stored.GetEnded() == nil
	if failure == nil {
		o.failingSince = time.Time{}
	} else if o.failingSince.IsZero() {
		o.failingSince = now
	}
	switch {
	case failure == nil && ongoing:
		return &provisionrv1.ProviderOutage{Cause: stored.GetCause(), Since: stored.GetSince(), Ended: timestamppb.New(now)}
	case failure == nil || now.Sub(o.failingSince) < outageAfter:
		return nil
	}
	cause := text.Head(failure.Error(), maxOutageCause)
	switch {
	case !ongoing:
		return &provisionrv1.ProviderOutage{Cause: cause, Since: timestamppb.New(o.failingSince)}
	case cause != stored.GetCause() && now.Sub(o.recorded) >= outageRenewal:
		return &provisionrv1.ProviderOutage{Cause: cause, Since: stored.GetSince()}
	}
	return nil
}

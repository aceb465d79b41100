package agent

import (
	"errors"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// resourceLog remembers the latest difference of each resource, for up to maxDifferences resources. The zero value is empty.
type resourceLog struct {
	mu sync.Mutex
	// resources is replaced as a whole, so answers may share it.
	resources []*agentv1.ResourceChange
}

// recordRun notes the state of the run's resources, and forgets all others.
func (l *resourceLog) recordRun(run *converge.Run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	previous := make(map[string]*agentv1.ResourceChange, len(l.resources))
	for _, r := range l.resources {
		previous[r.Resource] = r
	}
	l.resources = nil
	for _, o := range run.Outcomes[:min(len(run.Outcomes), maxDifferences)] {
		last := previous[o.Resource]
		r := &agentv1.ResourceChange{Resource: o.Resource, Diff: last.GetDiff(), Drift: last.GetDrift(), At: last.GetAt()}
		if o.Changed || o.Diff != "" && o.Diff != r.Diff {
			r.Diff, r.Drift, r.At = o.Diff, o.Drift, timestamppb.New(run.Ended)
		}
		r.Audit = o.Err != nil && o.Diff != ""
		if o.Err != nil && !o.Waits() && !errors.Is(o.Err, converge.ErrAudit) && !errors.Is(o.Err, converge.ErrHeld) {
			r.Error, r.Failure = clip(o.Err.Error()), o.Failure()
		}
		l.resources = append(l.resources, r)
	}
}

func (l *resourceLog) list() *agentv1.ResourceList {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &agentv1.ResourceList{Resources: l.resources}
}

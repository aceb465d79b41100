package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/lists"
)

// maxMachineConcerns is the number of a pool's machine problems that are listed individually.
const maxMachineConcerns = 3

// clusterConcerns returns the problems that need an operator and do not belong to a pool, as far as the caller may see them.
func (r *request) clusterConcerns(ctx context.Context, events []*provisionrv1.Event) ([]attention.Concern, error) {
	if !r.may(provisionrv1.WorkflowService_ListWorkflowRuns_FullMethodName, "") {
		return nil, nil
	}
	read := attention.ReadWorkflows
	if r.seesCluster() {
		read = attention.ReadCluster
	}
	cluster, err := read(ctx, r.API)
	return cluster.Concerns(events, time.Now()), err
}

// poolConcerns returns the problems in a pool that need an operator. After the first few machines, one entry counts the rest. The
// rollout may be nil.
func poolConcerns(pool *provisionrv1.Pool, rollout *provisionrv1.RolloutStatus, machines []*provisionrv1.Machine, now time.Time) []attention.Concern {
	found := attention.InPool(pool, rollout, machines, now)
	listed := slices.IndexFunc(found, func(c attention.Concern) bool { return c.Machine != "" }) + maxMachineConcerns
	if more := len(found) - listed; more > 1 {
		found = append(found[:listed], attention.Concern{
			State: found[listed].State, Title: fmt.Sprintf("%d more machines of %s need attention", more, nameOf(pool)),
			URL: "/pools/" + nameOf(pool) + "?phase=" + lists.NotReady,
		})
	}
	return found
}

// concernView is a concern whose failure has a link to the relevant logs.
type concernView struct {
	attention.Concern
	Failure *failureView
}

func (r *request) describeConcerns(concerns []attention.Concern) []concernView {
	views := make([]concernView, len(concerns))
	for i, c := range concerns {
		slot := c.Failure.GetSlot()
		pool := slot[:max(0, strings.LastIndexByte(slot, '-'))] // A slot is POOL-INDEX.
		views[i] = concernView{c, r.describeFailure(pool, slot, c.Failure)}
	}
	return views
}

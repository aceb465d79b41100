package console

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxMachineConcerns bounds the machines of one pool that are named as needing a person.
const maxMachineConcerns = 3

// A concern is something that needs a person, as a page shows it.
type concern struct {
	attention.Concern
	// Logs is the URL of the logs of the unit that fails, if the caller may read them.
	Logs string
}

func asConcerns(found []attention.Concern) (concerns []concern) {
	for _, c := range found {
		concerns = append(concerns, concern{Concern: c})
	}
	return concerns
}

// clusterConcerns returns the concerns that belong to no pool, if the caller may see them.
func (r *request) clusterConcerns(ctx context.Context, events []*provisionrv1.Event) ([]concern, error) {
	if !r.may(provisionrv1.WorkflowService_ListWorkflowRuns_FullMethodName, "") {
		return nil, nil
	}
	cluster, err := attention.ReadCluster(ctx, r.API)
	return asConcerns(cluster.Concerns(events, time.Now())), err
}

func memberConcerns(members []*provisionrv1.MemberStatus) []concern {
	return asConcerns(attention.Cluster{Members: members}.Concerns(nil, time.Now()))
}

// poolConcerns returns what needs a person in a pool, and counts the machines beyond the first few. The rollout may be nil.
func poolConcerns(pool *provisionrv1.Pool, rollout *provisionrv1.RolloutStatus, machines []*provisionrv1.Machine, now time.Time) []concern {
	found := attention.InPool(pool, rollout, machines, now)
	named := slices.IndexFunc(found, func(c attention.Concern) bool { return c.Machine != "" }) + maxMachineConcerns
	if more := len(found) - named; more > 1 {
		found = append(found[:named], attention.Concern{
			State: found[named].State, Title: fmt.Sprintf("%d more machines of %s need attention", more, nameOf(pool)),
			URL: "/pools/" + nameOf(pool) + "?phase=" + notReady,
		})
	}
	return asConcerns(found)
}

// showing selects the concerns that show a failure, so that a page need not repeat it.
func showing(f *provisionrv1.SlotFailure) func(concern) bool {
	return func(c concern) bool { return c.Shows(f) }
}

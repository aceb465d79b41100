package console

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/chart"
	"github.com/provisionr/provisionr/server/console/lists"
)

type clusterView struct {
	Info     *provisionrv1.GetClusterResponse
	Concerns []concernView
	Members  []*provisionrv1.MemberStatus
	// Spare is how many more voters may fail before the cluster loses its quorum. It is negative if it has.
	Spare   int
	Agents  uint32
	Queries chart.Area
}

func clusterPage(ctx context.Context, r *request) (*page, error) {
	list, err := r.cluster.ListMembers(ctx, &provisionrv1.ListMembersRequest{})
	v := clusterView{Info: r.info, Members: list.GetMembers()}
	v.Concerns = r.describeConcerns(attention.Cluster{Members: v.Members}.Concerns(nil, time.Now()))
	voters := lists.Filter(v.Members, (*provisionrv1.MemberStatus).GetVoter)
	working := lists.Filter(voters, func(m *provisionrv1.MemberStatus) bool { return m.GetHealth() == "alive" && m.GetFault() == "" })
	v.Spare = len(working) - (len(voters)/2 + 1)
	queries := make([]uint64, 60)
	for _, m := range v.Members {
		v.Agents += m.GetSessions()
		for minute, n := range lists.Head(m.GetDnsQueries(), len(queries)) {
			queries[minute] += n
		}
	}
	v.Queries = chart.NewArea("DNS queries per minute", queries, time.Hour)
	return &page{
		view: "cluster", Title: "Cluster", Subtitle: "The servers that hold the state",
		Command: command("cluster members"), Refresh: onEvents(""), Data: v,
	}, err
}

package session

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// patience is the pause between two looks at the cluster, and the time limit of each. Together they stay below two seconds.
const patience = 800 * time.Millisecond

// explainWaits says what keeps the cluster from answering the calls in progress, once for each outage, until ctx ends.
func (c *Client) explainWaits(ctx context.Context, w io.Writer) {
	var said string
	for times.Sleep(ctx, patience) {
		if !c.Busy() {
			continue // The command waits for something else, such as its user.
		}
		obstacle := c.obstacle(ctx)
		if obstacle != "" && obstacle != said && ctx.Err() == nil {
			fmt.Fprintln(w, obstacle)
		}
		said = obstacle
	}
}

// obstacle returns what calls have to wait for, or "" if nothing is known to be wrong.
func (c *Client) obstacle(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var server peer.Peer
	own := &provisionrv1.GetClusterRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_STALE}
	switch r, err := c.Cluster.GetCluster(ctx, own, grpc.Peer(&server)); {
	case server.Addr == nil:
		return "waiting for a server to answer at " + strings.Join(c.Context.Servers, ", ")
	case err == nil && r.GetLeader() == "":
		return "waiting for a leader: a majority of the servers must be up and reach each other; see `provisionr cluster members`"
	}
	return ""
}

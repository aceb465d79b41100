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

// probeInterval is both the pause between probes of the cluster and the timeout of each, so the user gets a message within two seconds.
const probeInterval = 800 * time.Millisecond

// explainWaits runs in the background until ctx ends. If an API call is blocked because no server answers or there is no leader, it
// prints that reason, once for each outage.
func (c *Client) explainWaits(ctx context.Context, w io.Writer) {
	var lastPrinted string
	for times.Sleep(ctx, probeInterval) {
		if !c.Busy() {
			continue // The command waits for something else, such as its user.
		}
		obstacle := c.probeCluster(ctx)
		if obstacle != "" && obstacle != lastPrinted && ctx.Err() == nil {
			fmt.Fprintln(w, obstacle)
		}
		lastPrinted = obstacle
	}
}

// probeCluster returns a message that explains why calls are blocked, or "" if it finds nothing wrong.
func (c *Client) probeCluster(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	var server peer.Peer
	staleRead := &provisionrv1.GetClusterRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_STALE}
	switch r, err := c.Cluster.GetCluster(ctx, staleRead, grpc.Peer(&server)); {
	case server.Addr == nil:
		return "waiting for a server to answer at " + strings.Join(c.Context.Servers, ", ")
	case err == nil && r.GetLeader() == "":
		return "waiting for a leader: a majority of the servers must be up and reach each other; see `provisionr cluster members`"
	}
	return ""
}

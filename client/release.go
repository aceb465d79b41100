package client

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkRelease returns an error if the cluster is older than the previous release. Such a cluster ignores the fields that it does not
// know, so it could, for example, empty a pool whose size is to be kept. The cluster is asked only until it has passed once.
func (c *Conn) checkRelease(ctx context.Context) error {
	if c.supported.Load() {
		return nil
	}
	ctx = metadata.NewOutgoingContext(ctx, nil) // The caller's conditions, such as if-match, are not meant for this call.
	req := &provisionrv1.GetClusterRequest{Consistency: provisionrv1.Consistency_CONSISTENCY_STALE}
	var resp provisionrv1.GetClusterResponse
	err := c.invoke(ctx, provisionrv1.ClusterService_GetCluster_FullMethodName, req, &resp)
	// A caller without credentials can still sign in. Its other calls are refused, and the refusal should name them.
	if errs.Is(err, errs.Unauthenticated) || errs.Is(err, errs.Denied) {
		return nil
	}
	if err != nil {
		return err
	}
	if level := resp.GetCluster().GetFeatureLevel(); level < version.Previous.Level {
		return errs.New(errs.Unsupported, "cannot use this cluster: it is at feature level %s, and this program needs %s",
			version.Level(level), version.Level(version.Previous.Level)).
			WithHint("run `provisionr cluster upgrade-check` and upgrade the servers, as docs/how-to/servers/upgrade.md describes; " +
				"until then, use a program of the servers' release")
	}
	c.supported.Store(true)
	return nil
}

package client

import (
	"context"
	"slices"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/since"
	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// checkRelease returns an error if the cluster is older than the previous release. Such a cluster ignores the fields that it does not
// know, so it could, for example, empty a pool whose size is to be kept. The cluster is asked only until it has passed once.
func (c *Conn) checkRelease(ctx context.Context) error {
	if c.supported.Load() {
		return nil
	}
	level, err := c.featureLevel(ctx, provisionrv1.Consistency_CONSISTENCY_STALE)
	// A caller without credentials can still sign in. Its other calls are refused, and the refusal should name them.
	if errs.Is(err, errs.Unauthenticated) || errs.Is(err, errs.Denied) {
		return nil
	}
	if err != nil {
		return err
	}
	if level < version.Previous.Level {
		return errs.New(errs.Unsupported, "cannot use this cluster: it is at feature level %s, and this program needs %s",
			version.Level(level), version.Level(version.Previous.Level)).
			WithHint("run `provisionr cluster upgrade-check` and upgrade the servers, as docs/how-to/servers/upgrade.md describes; " +
				"until then, use a program of the servers' release")
	}
	c.supported.Store(true)
	return nil
}

func (c *Conn) featureLevel(ctx context.Context, consistency provisionrv1.Consistency) (uint32, error) {
	ctx = metadata.NewOutgoingContext(ctx, nil) // The caller's conditions, such as if-match, are not meant for this call.
	var resp provisionrv1.GetClusterResponse
	err := c.invoke(ctx, provisionrv1.ClusterService_GetCluster_FullMethodName, &provisionrv1.GetClusterRequest{Consistency: consistency}, &resp)
	return resp.GetCluster().GetFeatureLevel(), err
}

// objectsRequest is a request that carries manifests.
type objectsRequest interface {
	proto.Message
	GetObjects() []*provisionrv1.Object
}

// fitToLevel returns a request whose pools have no field that the cluster's feature level lacks, or an error. A server of the previous
// release would store such a field unread, and it would take effect after the upgrade, without a plan.
func (c *Conn) fitToLevel(ctx context.Context, req any) (any, error) {
	needs := func(o *provisionrv1.Object) uint32 { return since.Level(o.GetPool().GetSpec().ProtoReflect()) }
	r, ok := req.(objectsRequest)
	if !ok || !slices.ContainsFunc(r.GetObjects(), func(o *provisionrv1.Object) bool { return needs(o) > version.Previous.Level }) {
		return req, nil
	}
	level, err := c.featureLevel(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil || level > version.Previous.Level {
		return req, err
	}
	r = proto.CloneOf(r)
	for _, o := range r.GetObjects() {
		if err := sites.DropTypes(o.GetPool()); err != nil {
			return nil, err
		}
		if needs(o) > level {
			return nil, errs.New(errs.Unsupported, "cannot apply pool %s: it needs feature level %s, and the cluster is at %s",
				o.GetPool().GetMetadata().GetName(), version.Level(needs(o)), version.Level(level)).
				WithHint("finish the upgrade of the servers first, or leave out the fields that the changelog lists as new")
		}
	}
	return r, nil
}

package pool

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/origin"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// origins returns where the pools among the objects were read from. Those of an edit have no such place.
func (f *manifestFlags) origins(objects []*provisionrv1.Object) map[string]*provisionrv1.Origin {
	all := map[string]*provisionrv1.Origin{}
	for _, o := range objects {
		file, read := f.places[o]
		if file == inputName {
			file = "standard input"
		}
		if read && o.GetPool() != nil {
			all[spec.Name(o)] = origin.New("provisionr apply", file)
		}
	}
	return all
}

// recordOrigins records the origins of pools that a plan at a version found as in their files. It may fail unnoticed: such an apply asks for
// no change, so viewers can run it too.
func recordOrigins(ctx context.Context, c *session.Client, planned *provisionrv1.Version,
	objects []*provisionrv1.Object, origins map[string]*provisionrv1.Origin) {
	req := &provisionrv1.ApplyRequest{Origins: origins, RequestId: session.RequestID()}
	for _, o := range objects {
		wanted := origins[spec.Name(o)]
		if wanted == nil || o.GetPool() == nil {
			continue
		}
		pool, err := c.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: spec.Name(o)})
		m, was := pool.GetMetadata(), pool.GetOrigin()
		recorded := was.GetTool() == wanted.GetTool() && was.GetFile() == wanted.GetFile() && was.GetGeneration() == m.GetGeneration()
		// Nobody was asked, so the request must not undo what happened after the plan.
		if err == nil && !recorded && m.GetVersion().GetIndex() <= planned.GetIndex() {
			o = proto.CloneOf(o)
			spec.Metadata(o).Version = m.GetVersion()
			req.Objects = append(req.Objects, o)
		}
	}
	if len(req.Objects) == 0 {
		return
	}
	if info, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{}); err == nil && info.GetCluster().GetFeatureLevel() >= origin.Level {
		_, _ = c.Manifests.Apply(ctx, req)
	}
}

package fsm

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// recordOrigins stores where the pools of a command come from, also if it has left them as they were. An empty origin removes the pool's.
func (a *applier) recordOrigins(c *raftlogv1.ApplyObjects) {
	for _, o := range c.GetObjects() {
		name := o.GetPool().GetMetadata().GetName()
		from, given := c.GetOrigins()[name]
		if !given || o.GetPool() == nil {
			continue
		}
		pool := state.ShallowCopy(a.Pool(name))
		pool.Metadata, pool.Origin = proto.CloneOf(pool.GetMetadata()), nil
		pool.Metadata.Version = a.version
		if from.GetTool() != "" || from.GetFile() != "" {
			pool.Origin = &provisionrv1.Origin{
				Tool: from.GetTool(), File: from.GetFile(), User: a.request.GetCaller().GetName(), At: a.now, Generation: pool.Metadata.GetGeneration(),
			}
		}
		a.Put(pool)
	}
}

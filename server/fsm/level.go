package fsm

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Level is the highest feature level that this build understands. See [state.BaseLevel] for how levels work.
const Level = 5

// Needs returns the lowest feature level that understands every field set in a command. Proposers stamp requests with it, so a
// cluster that still has older members refuses the command before it reaches the log.
func Needs(c *raftlogv1.Command) uint32 {
	return max(state.BaseLevel, sinceLevel(c.ProtoReflect()))
}

// sinceLevel returns the highest since_level option among the fields set in m, at any depth.
func sinceLevel(m protoreflect.Message) (level uint32) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		since, _ := proto.GetExtension(f.Options(), provisionrv1.E_SinceLevel).(uint32)
		level = max(level, since)
		switch {
		case f.IsMap():
			if f.MapValue().Message() != nil {
				v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
					level = max(level, sinceLevel(v.Message()))
					return true
				})
			}
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				level = max(level, sinceLevel(v.List().Get(i).Message()))
			}
		default:
			level = max(level, sinceLevel(v.Message()))
		}
		return true
	})
	return level
}

package state

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// LevelHint is the remedy for a request that needs a higher feature level than the cluster has.
const LevelHint = "upgrade all servers, and then run `provisionr cluster upgrade --finish`"

// LevelSafeDefaults is the feature level at which stored values that select an old, unsafe behaviour are migrated.
const LevelSafeDefaults = 9

// FeatureLevel returns the cluster's committed feature level, at least that of the first release.
//
// Feature levels let members of two releases share one log. The level rises only once every member supports a higher one; until then
// each entry must have the same effect on all of them. A new command or field needs only the proto option since_level. A change to what
// an existing command does needs a rule in package replay.
func (s *Snapshot) FeatureLevel() uint32 { return max(replay.BaseLevel, s.Cluster().GetFeatureLevel()) }

// Replays reports whether log entries are applied under a rule of an earlier release.
func (s *Snapshot) Replays(rule replay.Rule) bool { return rule.At(s.FeatureLevel()) }

// Lower clears the fields of m, at any depth outside maps, whose since_level is above level, and reports whether it cleared any. Use it
// to drop optional details from a command while the cluster still has older servers.
func Lower(m proto.Message, level uint32) (cleared bool) {
	r := m.ProtoReflect()
	for f, v := range r.Range {
		switch {
		case proto.GetExtension(f.Options(), provisionrv1.E_SinceLevel).(uint32) > level:
			r.Clear(f)
			cleared = true
		// Scalars have no nested fields, and maps are not searched.
		case f.Kind() != protoreflect.MessageKind || f.IsMap():
		case f.IsList():
			for i := range v.List().Len() {
				cleared = Lower(v.List().Get(i).Message().Interface(), level) || cleared
			}
		default:
			cleared = Lower(v.Message().Interface(), level) || cleared
		}
	}
	return cleared
}

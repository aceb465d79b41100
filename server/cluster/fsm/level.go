package fsm

import (
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
	"github.com/provisionr/provisionr/server/state/replay"
)

// Level is the highest feature level that this build understands. See [state.Snapshot.FeatureLevel] for how levels work.
const Level = state.LevelSafeDefaults

// Needs returns the lowest feature level that understands every field and value in a command. Proposers stamp requests with it, so a
// cluster that still has older members refuses the command before it reaches the log.
func Needs(c *raftlogv1.Command) uint32 { return max(replay.BaseLevel, feature.ServerLevel(c)) }

// Package feature says which feature level a request needs of the servers, and which a pool's spec needs of its agents. It is pure.
//
// A field states its level in the proto option since_level. New values of older fields are listed in values.go. What a release accepted
// never needs a higher level than that release has.
package feature

import (
	"github.com/provisionr/provisionr/internal/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// ServerLevel returns the highest level among the fields and values of a command, or 0 if none has one.
func ServerLevel(c *raftlogv1.Command) uint32 {
	level := sinceLevel(c.ProtoReflect())
	for _, o := range c.GetApplyObjects().GetObjects() {
		pool := o.GetPool().GetSpec()
		if newForMachines(pool) || endsAtMidnight(pool) || newInWorkflow(o.GetWorkflow().GetSpec()) {
			level = max(level, valuesLevel)
		}
		if anyTemplate(o.GetWorkflow().GetSpec(), tmpl.Marked) {
			level = max(level, state.LevelMeanings)
		}
	}
	return level
}

// AgentLevel returns the level that an agent must state to be given a spec. It is 0 for what 0.2.0 accepted, whose agents state none.
func AgentLevel(spec *provisionrv1.PoolSpec) uint32 {
	if spec != nil && (spec.Bake != nil || spec.RebakeAfter != nil) {
		spec = state.ShallowCopy(spec)
		spec.Bake, spec.RebakeAfter = nil, nil // Only servers read them.
	}
	level := sinceLevel(spec.ProtoReflect())
	if newForMachines(spec) {
		level = max(level, valuesLevel)
	}
	if level < state.LevelAgents {
		return 0
	}
	return level
}

// UpgradeCommand returns the command that upgrades the agents of a pool.
func UpgradeCommand(pool string) string { return "provisionr agents upgrade pool/" + pool }

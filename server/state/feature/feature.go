// Package feature says which feature level a request needs of the servers, and which a pool's spec needs of its agents. It is pure.
//
// A field states its level in the proto option since_level. New values of older fields are listed in values.go. What a release accepted
// never needs a higher level than that release has.
package feature

import (
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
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
	spec = forAgents(spec)
	level := sinceLevel(spec.ProtoReflect())
	if newForMachines(spec) {
		level = max(level, valuesLevel)
	}
	if level < state.LevelAgents {
		return 0
	}
	return level
}

// forAgents returns a spec without the newer fields that only servers read.
func forAgents(p *provisionrv1.PoolSpec) *provisionrv1.PoolSpec {
	if p == nil || p.Bake == nil && p.RebakeAfter == nil && p.Safety == nil && !spec.Balanced(p) {
		return p
	}
	out := state.ShallowCopy(p)
	out.Safety = nil
	out.Bake, out.RebakeAfter, out.LoadBalancers, out.PerProvider = nil, nil, nil, map[string]*provisionrv1.ProviderSettings{}
	for name, own := range p.GetPerProvider() {
		out.PerProvider[name] = state.ShallowCopy(own)
		out.PerProvider[name].LoadBalancers = nil
	}
	return out
}

// UpgradeCommand returns the command that upgrades the agents of a pool.
func UpgradeCommand(pool string) string { return "provisionr agents upgrade pool/" + pool }

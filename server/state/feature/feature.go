// Package feature computes the feature level that a request requires of the servers, and that a pool's spec requires of its agents. A
// feature level is a number that grows with releases, and keeps new features away from older programs during an upgrade. The package
// does no I/O.
//
// A field declares its level with the proto option since_level. New values of older fields are listed in values.go. Input that a
// release accepted never requires a higher level than that release has.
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
		if usesNewAgentValues(pool) || endsAtMidnight(pool) || workflowUsesNewValues(o.GetWorkflow().GetSpec()) {
			level = max(level, valuesLevel)
		}
		if anyTemplate(o.GetWorkflow().GetSpec(), tmpl.Marked) {
			level = max(level, state.LevelMeanings)
		}
	}
	return level
}

// AgentLevel returns the level that an agent must report in order to receive a spec. It is 0 for specs that release 0.2.0 accepted,
// because its agents report no level.
func AgentLevel(spec *provisionrv1.PoolSpec) uint32 {
	spec = forAgents(spec)
	level := sinceLevel(spec.ProtoReflect())
	if usesNewAgentValues(spec) {
		level = max(level, valuesLevel)
	}
	if level < state.LevelAgents {
		return 0
	}
	return level
}

// forAgents returns a spec without the newer fields that only servers read.
func forAgents(p *provisionrv1.PoolSpec) *provisionrv1.PoolSpec {
	if p == nil {
		return nil
	}
	hasServerFields := p.Bake != nil || p.RebakeAfter != nil || p.Safety != nil || spec.Balanced(p)
	if !hasServerFields {
		return p
	}
	out := state.ShallowCopy(p)
	out.Safety = nil
	out.Bake, out.RebakeAfter = nil, nil
	out.LoadBalancers = nil
	out.PerProvider = map[string]*provisionrv1.ProviderSettings{}
	for name, own := range p.GetPerProvider() {
		out.PerProvider[name] = state.ShallowCopy(own)
		out.PerProvider[name].LoadBalancers = nil
	}
	return out
}

// UpgradeCommand returns the command that upgrades the agents of a pool.
func UpgradeCommand(pool string) string { return "provisionr agents upgrade pool/" + pool }

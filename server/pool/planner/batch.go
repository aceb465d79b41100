package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Gather batches the Move actions that only record a proven generation into a few [RecordProven] actions, if the feature level allows
// it. The actions must have been planned from s. A machine that also has another action keeps its own Move, so that the two actions
// still cannot run concurrently.
func Gather(s *state.Snapshot, actions []Action) []Action {
	if s.FeatureLevel() < state.LevelProvenTogether {
		return actions
	}
	actionsPerMachine := map[string]int{}
	for _, a := range actions {
		actionsPerMachine[a.Machine]++
	}
	type target struct {
		pool       string
		generation uint64
	}
	var rest []Action
	var targets []target
	machines := map[target][]string{}
	for _, a := range actions {
		if a.Phase.GetProvenGeneration() == 0 || actionsPerMachine[a.Machine] > 1 || !onlyProves(a, s.Machine(a.Machine)) {
			rest = append(rest, a)
			continue
		}
		t := target{s.Machine(a.Machine).GetSpec().GetPool(), a.Phase.GetProvenGeneration()}
		if machines[t] == nil {
			targets = append(targets, t)
		}
		machines[t] = append(machines[t], a.Machine)
	}
	// The batches come first, because each one advances many machines.
	var gathered []Action
	for _, t := range targets {
		for i, part := range slices.Collect(slices.Chunk(machines[t], state.MaxProvenTogether)) {
			gathered = append(gathered, Action{
				Op: RecordProven, Pool: t.pool, Generation: t.generation, Index: uint32(i), Machines: part, Reason: allProven,
			})
		}
	}
	return append(gathered, rest...)
}

// onlyProves reports whether an action of [planner.markReady] leaves a machine's phase and diagnosis as they are.
func onlyProves(a Action, m *provisionrv1.Machine) bool {
	set := a.Phase
	return m.GetStatus().GetPhase() == ready && set.GetReason() == allProven &&
		storedDiagnosis(m).equal(diagnosis{set.GetFailure(), set.GetWarnings(), set.GetStillServes()})
}

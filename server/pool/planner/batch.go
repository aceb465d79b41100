package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Gather merges per-machine actions into batches, so that a large pool needs few Raft commands. The actions must have been planned from
// s.
//
// When a ready machine passes all checks of a new version of its pool's spec (it "proves the generation"), the planner emits a [Move]
// action, which updates that machine's status. Gather replaces these actions by [RecordProven] actions, each for many machines of one
// pool and generation. A machine that has a second action is not batched, because the two actions could then run concurrently.
func Gather(s *state.Snapshot, actions []Action) []Action {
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
		if a.Phase.GetProvenGeneration() == 0 || actionsPerMachine[a.Machine] > 1 || !onlyRecordsProof(a, s.Machine(a.Machine)) {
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

// onlyRecordsProof reports whether action a only records a proven generation: m is already ready, and its failure and warnings stay the same.
func onlyRecordsProof(a Action, m *provisionrv1.Machine) bool {
	set := a.Phase
	return m.GetStatus().GetPhase() == ready && set.GetReason() == allProven && storedDiagnosis(m).equal(diagnosisIn(set))
}

package metrics

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// maxFailures bounds the failed proofs that /metrics names for one pool, and maxFailing the machines for one assumption. The
// machines' own targets have them all.
const maxFailures, maxFailing = 500, 20

// collectPools reports nothing while the server has no leader, because its state may be outdated and contradict the others'.
func (m *Metrics) collectPools(out samples) {
	if m.config.Leader() == "" {
		return
	}
	snapshot := m.config.State()
	for pool := range snapshot.Pools() {
		if pool.GetMetadata().GetDeleted() == nil {
			collectPool(out, snapshot, pool)
			collectFailures(out, snapshot, pool.GetMetadata().GetName())
		}
	}
	for _, r := range m.config.Rollouts(snapshot) {
		out.add("rollout_state", "The state of the pool's rollout.", 1, "pool", r.GetPool(), "state", r.GetState())
		out.add("rollout_proven_machines", "Machines on which the current generation is proven.", float64(r.GetDone()), "pool", r.GetPool())
	}
}

func collectPool(out samples, snapshot *state.Snapshot, pool *provisionrv1.Pool) {
	name, size := pool.GetMetadata().GetName(), pool.GetSpec().GetSize()
	minimum := size
	if pool.GetSpec().MinSize != nil {
		minimum = min(size, pool.GetSpec().GetMinSize())
	}
	out.add("pool_size", "The desired number of machines.", float64(size), "pool", name)
	out.add("pool_min_size", "The number of machines that must be ready.", float64(minimum), "pool", name)
	out.add("pool_generation", "The current generation of the pool's spec.", float64(pool.GetMetadata().GetGeneration()), "pool", name)
	phases := map[provisionrv1.Phase]int{}
	for machine := range snapshot.MachinesOf(name) {
		phases[machine.GetStatus().GetPhase()]++
	}
	for number := range provisionrv1.Phase_name {
		if phase := provisionrv1.Phase(number); phase != provisionrv1.Phase_PHASE_UNSPECIFIED && phase != provisionrv1.Phase_PHASE_GONE {
			out.add("pool_machines", "Machines by phase.", float64(phases[phase]), "pool", name, "phase", phaseName(phase))
		}
	}
}

func collectFailures(out samples, snapshot *state.Snapshot, pool string) {
	total, named := 0, map[string]int{}
	for slot := range snapshot.SlotsOf(pool) {
		if slot.GetHolder() == "" {
			continue
		}
		for assumption, failed := range failedProofs(snapshot, slot.GetHolder()) {
			if failed && named[assumption] < maxFailing && total < maxFailures {
				named[assumption]++
				total++
				out.add("proof_failed", "An assumption that does not hold on a machine.", 1, "pool", pool, "machine", slot.GetMetadata().GetName(), "assumption", assumption)
			}
		}
	}
}

// failedProofs says for each assumption about a machine whether any observer found it false.
func failedProofs(snapshot *state.Snapshot, machineID string) map[string]bool {
	failed := map[string]bool{}
	for p := range snapshot.Proofs(machineID) {
		failed[p.GetAssumption()] = failed[p.GetAssumption()] || p.GetState() == provisionrv1.ProofState_PROOF_STATE_FAILED
	}
	return failed
}

package restored

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// DataFacts returns what the machines of a pool keep in their receipts about its data, or nil if there is nothing to keep.
func DataFacts(s *state.Snapshot, pool string) *raftlogv1.DataFacts {
	facts := &raftlogv1.DataFacts{Protected: state.Protected(s.Pool(pool))}
	for _, record := range s.Pool(pool).GetInitializations() {
		if record.GetCompleted() != nil {
			facts.Initializations = append(facts.Initializations, record)
		}
	}
	return unlessEmpty(s, facts)
}

// LostDataFacts returns the facts in a receipt, which may be nil, that the state lacks. It returns nil if there are none.
func LostDataFacts(s *state.Snapshot, r *raftlogv1.Receipt) *raftlogv1.DataFacts {
	pool := s.Pool(r.GetMachine().GetSpec().GetPool())
	if pool == nil {
		return nil
	}
	lost := &raftlogv1.DataFacts{Protected: r.GetData().GetProtected() && Newer(s, r) && OverlooksProtection(s, pool)}
	for _, record := range r.GetData().GetInitializations() {
		if LacksInitialization(pool, record) {
			lost.Initializations = append(lost.Initializations, record)
		}
	}
	return unlessEmpty(s, lost)
}

func unlessEmpty(s *state.Snapshot, facts *raftlogv1.DataFacts) *raftlogv1.DataFacts {
	if s.FeatureLevel() < state.LevelTakeover || !facts.Protected && len(facts.Initializations) == 0 {
		return nil
	}
	return facts
}

// LacksInitialization reports whether a pool has neither the record of a completed initialization nor a later one.
func LacksInitialization(pool *provisionrv1.Pool, completed *provisionrv1.Initialization) bool {
	i := state.Initialization(pool, completed.GetService())
	if i < 0 {
		return true
	}
	known := pool.Initializations[i]
	return known.GetEpoch() < completed.GetEpoch() || known.GetEpoch() == completed.GetEpoch() && known.GetCompleted() == nil
}

// OverlooksProtection reports whether a recovery has a pool without protection, and does not list that as a difference.
func OverlooksProtection(s *state.Snapshot, pool *provisionrv1.Pool) bool {
	listed := slices.ContainsFunc(s.Cluster().GetRecovery().GetRevived(), func(d *provisionrv1.RecoveryDifference) bool {
		return d.GetKind() == "protection" && d.GetName() == pool.GetMetadata().GetName()
	})
	return s.Recovering() && !state.Protected(pool) && !listed
}

// LostProtection describes a pool that was protected after the snapshot.
func LostProtection(pool string) *provisionrv1.RecoveryDifference {
	return &provisionrv1.RecoveryDifference{
		Kind: "protection", Name: pool, Pool: pool,
		Message:  "the pool was protected after the snapshot; run `provisionr protect " + pool + "` again",
		OnResume: "the pool stays unprotected, so it can be deleted, shrink or expire",
	}
}

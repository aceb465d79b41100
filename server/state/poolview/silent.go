package poolview

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/loss"
)

// LostWrites returns a clause, to append to a message about deleting a machine that hands nothing over, that says which writes to its
// backed-up data are lost. It returns "" if that data is somewhere else too.
func LostWrites(s *state.Snapshot, m *provisionrv1.Machine) string {
	if !loss.NeedsBackup(s, m) {
		return ""
	}
	if last := LastSafeBackup(s, m.GetSpec().GetSlot()); last != nil {
		return "; the writes since the last backup (" + state.Moment(last.AsTime()) + ") are lost"
	}
	return "; no backup is known, so all writes may be lost"
}

// RefuseReset returns why a person cannot have a silent machine reset through its provider, or nil.
func RefuseReset(s *state.Snapshot, m *provisionrv1.Machine) *errs.Error {
	pool, slot := s.Pool(m.GetSpec().GetPool()), m.GetSpec().GetSlot()
	switch brakes := brake.On(s, pool, m).Against(brake.Restart); {
	case isAdopted(s, m):
		return errs.New(errs.Conflict, "cannot reset %s: it was adopted, so no provider can reach it", slot).WithHint("log in to it yourself")
	case s.FeatureLevel() < state.LevelRepairRecord:
		return errs.New(errs.Conflict, "cannot reset %s while the upgrade of the servers is unfinished", slot).WithHint("%s", state.LevelHint)
	case brakes != 0:
		return errs.New(errs.Conflict, "cannot reset %s: %s", slot, brakes.Explain(s, pool, m))
	}
	return nil
}

// AgentRemedy returns the first thing to try for a machine that runs while its agent is silent. name is the machine's slot or ID.
func AgentRemedy(s *state.Snapshot, m *provisionrv1.Machine, name string) *provisionrv1.Remedy {
	const restart, effect = " -- sudo systemctl restart provisionr-agent", "starts its agent again"
	// The agent cannot have created an account that was declared later.
	applied := s.PoolAt(s.Pool(m.GetSpec().GetPool()), max(m.GetStatus().GetProvenGeneration(), m.GetSpec().GetPoolGeneration()))
	hasAdmin := slices.ContainsFunc(applied.GetSpec().GetUsers(), func(u *provisionrv1.UserAccount) bool { return u.GetAdmin() && !u.GetAbsent() })
	switch {
	case hasAdmin:
		return &provisionrv1.Remedy{Command: "provisionr ssh " + name + restart, Effect: effect}
	case isAdopted(s, m):
		return &provisionrv1.Remedy{Command: "provisionr ssh -l USER " + name + restart, Effect: effect}
	case RefuseReset(s, m) == nil:
		return &provisionrv1.Remedy{
			Command: "provisionr machine reboot " + name + " --at-once", Effect: "resets it through its provider, which keeps its disks",
		}
	}
	return findings.ConsoleRemedy(name)
}

func isAdopted(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return s.Provider(m.GetSpec().GetProvider()).GetSpec().GetStatic() != nil
}

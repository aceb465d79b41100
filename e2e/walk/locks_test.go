package walk

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// resolvingTakes is how long a package lock stays pending. It is long enough for other steps of a script to run meanwhile.
const resolvingTakes = 30 * time.Second

// resolveLocks commits an empty package lock (the list of exact package versions) for each pending generation that m could resolve. It
// replaces the leader's real resolver, which needs signed indexes and files on disk.
func (w *walk) resolveLocks(m *machine) {
	s := w.Read()
	made := s.Machine(m.id).GetSpec()
	for r := range s.Revisions(made.GetPool()) {
		pending := state.Locked(r.Spec) && r.PackageLock == ""
		able := state.SamePlatform(r.Spec, made) && state.SameAptSettings(r.Spec, s.PoolOf(s.Machine(m.id)).GetSpec())
		if !pending || !able || time.Since(r.At.AsTime()) < resolvingTakes {
			continue
		}
		lock := &provisionrv1.PackageLock{Inputs: state.LockInputs(r.Spec)}
		lock.Id = state.LockID(lock)
		// A command that is refused is sent again at the next tick.
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_StoreLock{StoreLock: &raftlogv1.StoreLock{Lock: lock}}})
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SetLock{SetLock: &raftlogv1.SetLock{Pool: r.Pool, Id: lock.Id}}})
	}
}

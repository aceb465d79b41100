package walk

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// resolvingTakes is how long a package lock stays pending. It is long enough for other steps of a script to run meanwhile.
const resolvingTakes = 30 * time.Second

// resolveLocks fakes the resolution of package locks. A lock lists a pool's exact package versions, and each version of the pool's spec
// that uses locking waits for one. The leader's real resolver needs signed indexes and files on disk, so this function commits an empty
// lock instead, provided that m has the platform and apt settings of the waiting spec.
func (w *walk) resolveLocks(m *machine) {
	s := w.Read()
	machineSpec := s.Machine(m.id).GetSpec()
	for r := range s.Revisions(machineSpec.GetPool()) {
		pending := state.Locked(r.Spec) && r.PackageLock == ""
		canResolve := state.SamePlatform(r.Spec, machineSpec) && state.SameAptSettings(r.Spec, s.PoolOf(s.Machine(m.id)).GetSpec())
		if !pending || !canResolve || time.Since(r.At.AsTime()) < resolvingTakes {
			continue
		}
		lock := &provisionrv1.PackageLock{Inputs: state.LockInputs(r.Spec)}
		lock.Id = state.LockID(lock)
		// A command that is refused is sent again at the next tick.
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_StoreLock{StoreLock: &raftlogv1.StoreLock{Lock: lock}}})
		_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SetLock{SetLock: &raftlogv1.SetLock{Pool: r.Pool, Id: lock.Id}}})
	}
}

package main

import (
	"cmp"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// watched is what a watch has said about one pool and its machines.
type watched struct {
	pool *provisionrv1.Pool
	// rebooting holds the machines that are ready only by the proofs of their last boot. The pool's state does not show them.
	rebooting []*provisionrv1.Machine
}

func (w *watched) update(change *provisionrv1.WatchResponse) {
	switch m := change.GetPut().GetMachine(); {
	case change.GetRelist():
		*w = watched{}
	case m != nil:
		w.forget(m.GetMetadata().GetName())
		if status := m.GetStatus(); status.GetPhase() == provisionrv1.Phase_PHASE_READY && status.GetReboot() != nil {
			w.rebooting = append(w.rebooting, m)
		}
	case change.GetRemoved().GetKind() == "machines":
		w.forget(change.GetRemoved().GetName())
	default:
		w.pool = change.GetPut().GetPool()
	}
}

func (w *watched) forget(machine string) {
	w.rebooting = slices.DeleteFunc(w.rebooting, func(m *provisionrv1.Machine) bool { return m.GetMetadata().GetName() == machine })
}

// obstacle says why a wait has not ended in time.
func (w *watched) obstacle() string {
	if len(w.rebooting) > 0 {
		return w.rebooting[0].GetSpec().GetSlot() + " is rebooting"
	}
	return cmp.Or(w.pool.GetStatus().GetMessage(), "the wait is over")
}

package reconciletest

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// SetCopies sets a hook that edits the progress that a simulated replacement machine reports while it copies the kept disks of the
// machine that it replaces. Without a hook, each pass of the copy finishes immediately.
func (w *World) SetCopies(edit func(*provisionrv1.CopyProgress)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.editCopyProgress = edit
}

// copyProgress returns the progress that m reports, or nil unless m is its slot's replacement (the "heir") and has to copy disks from
// the slot's current machine (the "holder").
func (w *World) copyProgress(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.CopyProgress {
	slot := s.Slot(m.GetSpec().GetSlot())
	holder := s.Machine(slot.GetHolder())
	if slot.GetHeir() != m.GetMetadata().GetName() || !replace.By(s, m).Pulls() {
		return nil
	}
	progress := &provisionrv1.CopyProgress{Final: state.FinalPass(holder), Done: true}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.editCopyProgress != nil {
		w.editCopyProgress(progress)
	}
	return progress
}

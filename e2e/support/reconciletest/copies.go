package reconciletest

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// SetCopies sets what edits the reports of replacements that copy kept disks. With nil, each pass is done at once.
func (w *World) SetCopies(edit func(*provisionrv1.CopyProgress)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.copies = edit
}

// copyProgress returns what a machine reports of the copy that it receives, or nil.
func (w *World) copyProgress(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.CopyProgress {
	slot := s.Slot(m.GetSpec().GetSlot())
	holder := s.Machine(slot.GetHolder())
	if slot.GetHeir() != m.GetMetadata().GetName() || !replace.Copies(s, holder.GetSpec(), m.GetSpec()) {
		return nil
	}
	progress := &provisionrv1.CopyProgress{Final: state.FinalPass(holder), Done: true}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.copies != nil {
		w.copies(progress)
	}
	return progress
}

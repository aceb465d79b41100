package session

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/state"
)

// endOverwritten ends the sessions whose committed reports have been replaced, by a restore or by an older report that reached the
// leader late, or were cut down for older servers. Agents report only changes, so the wrong status would last. In a new session they
// report it again, and their proofs if those differ.
//
// Committing the status again would not do: this may be the session that the agent has left.
//
// It returns the number of records that it read: only those can differ that were written or reported to since the last call.
func (h *Hub) endOverwritten() (read int) {
	snapshot := h.cfg.State.Read()
	writes, known := snapshot.Diff(h.checked)
	h.checked = snapshot.Mark()
	written := map[string]bool{}
	for _, w := range writes {
		if w.Table == state.TableMachines {
			written[w.Name()] = true
		}
	}
	for _, s := range h.all() {
		if !known || written[s.machine] || !slices.EqualFunc(s.checked, s.committed, time.Time.Equal) {
			s.checkStatus(snapshot)
			s.checked, read = s.committed, read+1
		}
		switch {
		case s.commands.Load() > 0:
		case s.overwritten:
			s.end(errs.New(errs.Unavailable, "a restore or another report replaced this session's report: reconnect"))
		case s.loweredTo != 0 && snapshot.FeatureLevel() > s.loweredTo:
			s.end(errs.New(errs.Unavailable, "the servers can store all of this session's report now: reconnect"))
		}
	}
	return read
}

// checkStatus notes whether the state still has the session's last status.
func (s *session) checkStatus(snapshot *state.Snapshot) {
	stored := snapshot.Machine(s.machine).GetStatus().GetAgent().GetReported().AsTime()
	if len(s.committed) > 0 && !slices.ContainsFunc(s.committed, stored.Equal) {
		s.overwritten = true
	}
}

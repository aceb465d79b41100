package session

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/state"
)

// endOverwritten ends each session whose last committed report is missing from the state, because a restore or a delayed older report
// has overwritten it. It also ends sessions whose reports were stripped for older servers, once the feature level has risen. Agents
// report only changes, so the wrong status would otherwise persist. In a new session they report their status again, and their proofs
// if those differ.
//
// Committing the status again would be unsafe, because the agent may already have left this session for another server.
//
// It returns the number of machine records that it read. It skips the machines with no write and no report since the last call.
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

// checkStatus sets s.overwritten if the stored status is not the one that the session committed last.
func (s *session) checkStatus(snapshot *state.Snapshot) {
	stored := snapshot.Machine(s.machine).GetStatus().GetAgent().GetReported().AsTime()
	if len(s.committed) > 0 && !slices.ContainsFunc(s.committed, stored.Equal) {
		s.overwritten = true
	}
}

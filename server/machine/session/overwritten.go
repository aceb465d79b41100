package session

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/state"
)

// endOverwritten disconnects the agents whose stored status is out of date, so that they report it again. Agents report only changes,
// so a wrong status would otherwise persist. In a new session they repeat their status, and their proofs if those differ. The
// session's last report can be overwritten by a restore, or by an older report that was delayed at the agent's previous server.
//
// The server cannot simply commit the report again, because the agent may already have moved to another server.
//
// endOverwritten returns the number of machine records that it read. It skips machines with no write and no report since the last call.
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
		case s.commands.Load() > 0: // Disconnecting would kill an operator's running command, so wait.
		case s.overwritten:
			s.end(errs.New(errs.Unavailable, "a restore or another report replaced this session's report: reconnect"))
		}
	}
	return read
}

// checkStatus sets s.overwritten if the stored status is not the one that the session committed last.
func (s *session) checkStatus(snapshot *state.Snapshot) {
	stored := snapshot.Machine(s.machine).GetStatus().GetAgent().GetReported().AsTime()
	// s.committed has the timestamps of the last committed report, and of later ones whose commit may have succeeded.
	if len(s.committed) > 0 && !slices.ContainsFunc(s.committed, stored.Equal) {
		s.overwritten = true
	}
}

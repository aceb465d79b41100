package reconciletest

import (
	"strconv"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// service is a simulated machine's service. It restarts when the number of the pool's files changes.
type service struct {
	files int
	// back is when it serves again.
	back time.Time
}

// serve restarts a service with the given number of files, unless it must wait for a turn. waits lists the pending interruptions.
func (w *World) serve(id string, files int, wait bool) (converged bool, waits []string) {
	crashes := w.crashes(id)
	w.mu.Lock()
	defer w.mu.Unlock()
	s, runs := w.services[id]
	switch {
	case !runs:
		s = service{files: files}
	case s.files == files:
	case wait && !crashes:
		return false, []string{"restart web.service"}
	default:
		s = service{files: files, back: time.Now().Add(w.Restart)}
	}
	w.services[id] = s
	return !time.Now().Before(s.back), nil
}

// crashes reports whether a machine's service is in a crash loop.
func (w *World) crashes(id string) bool {
	if m := w.Read().Machine(id); w.FailsAt != "" && m.GetSpec().GetProvider() == w.FailsAt {
		return m.GetStatus().GetStandby() == nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.services[id]
	after, ever := w.Crashes[s.files]
	return ever && !time.Now().Before(s.back.Add(after))
}

// Down returns the slots that the servers have taken out of service for a restart, reboot or replacement. It ignores broken machines.
func (w *World) Down(pool string) []string {
	s := w.Read()
	var down []string
	for slot := range s.SlotsOf(pool) {
		m := s.Machine(slot.GetHolder())
		if !slot.GetServed() || !state.IsMember(s.Pool(pool), slot.GetIndex()) || w.isBroken(slot.GetMetadata().GetName()) {
			continue
		}
		away := w.Interrupted(m.GetMetadata().GetName())
		switch m.GetStatus().GetPhase() {
		case provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_DEGRADED, provisionrv1.Phase_PHASE_UNREACHABLE, provisionrv1.Phase_PHASE_DRAINING:
		case provisionrv1.Phase_PHASE_CONVERGING:
			away = away || !state.Served(m)
		default:
			away = true
		}
		if away {
			down = append(down, slot.GetMetadata().GetName())
		}
	}
	return down
}

// Interrupted reports whether a machine is rebooting or restarting its service.
func (w *World) Interrupted(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Now().Before(w.back[id]) || time.Now().Before(w.services[id].back)
}

// holds answers a check, whose name is the number of files that the machine's service must run with.
func (w *World) holds(id, check string) bool {
	files, err := strconv.Atoi(check)
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.services[id]
	return err == nil && s.files >= files && !time.Now().Before(s.back)
}

// Lead makes rollout.last succeed on one machine.
func (w *World) Lead(id string) { w.leader.Store(id) }

func (w *World) examine(id string, e *agentv1.Examine) *agentv1.Examination {
	out := &agentv1.Examination{Last: len(e.GetLast()) > 0 && w.leader.Load() == id}
	for _, c := range e.GetChecks() {
		out.Outcomes = append(out.Outcomes, &agentv1.CheckOutcome{Name: c.GetName(), Holds: w.holds(id, c.GetName())})
	}
	return out
}

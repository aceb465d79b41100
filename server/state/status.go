package state

import (
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The states of a pool.
const (
	PoolReady       = "ready"
	PoolProgressing = "progressing"
	PoolDegraded    = "degraded"
	PoolDeleting    = "deleting"
)

// PhaseName returns a phase's display name, such as "booting".
func PhaseName(p provisionrv1.Phase) string {
	return strings.ToLower(strings.TrimPrefix(p.String(), "PHASE_"))
}

// Proven reports whether a machine is ready, has converged to its pool's current generation, and has proven every assumption since. The
// leader records this, and it alone defines a ready pool and a finished change. Below [LevelProven], the agent's report decides.
func Proven(s *Snapshot, p *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	status, generation := m.GetStatus(), p.GetMetadata().GetGeneration()
	if status.GetPhase() != provisionrv1.Phase_PHASE_READY {
		return false
	}
	if s.FeatureLevel() < LevelProven {
		return status.GetAgent().GetConverged() && status.GetAgent().GetPoolGeneration() == generation
	}
	return status.GetProvenGeneration() == generation
}

// PoolStatus derives a pool's status from its machines. A machine counts as ready when the pool's present generation is [Proven] on it.
// Heirs count as machines, but do not affect the pool's condition because they are not in service yet. The status reports why they
// wait.
func PoolStatus(s *Snapshot, p *provisionrv1.Pool) *provisionrv1.PoolStatus {
	c := census{heirs: map[string]bool{}}
	name := p.GetMetadata().GetName()
	for slot := range s.SlotsOf(name) {
		if slot.GetHeir() != "" {
			c.heirs[slot.GetHeir()] = true
		}
		if slot.GetHolder() == "" && Stays(p, slot.GetIndex()) {
			c.free++
		}
	}
	for m := range s.MachinesOf(name) {
		if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE {
			c.count(s, p, m)
		}
	}
	generation := p.GetMetadata().GetGeneration()
	if halted := p.GetRollout().GetHalted(); halted != "" {
		c.delay = fmt.Sprintf("; generation %d is halted: %s", generation, halted)
	}
	status := &provisionrv1.PoolStatus{Machines: c.machines, Ready: c.ready, Behind: c.behind + c.next, Outlook: outlook(s, p)}
	if p.GetMetadata().GetDeleted() != nil || p.GetFleet().GetExpired() {
		status.State, status.Message = PoolDeleting, fmt.Sprintf("%d machines left to delete%s", c.machines, c.delay)
		return status
	}
	if c.free > 0 {
		if err := s.Room(p); err != nil {
			c.noteDelay(fmt.Sprintf("%d cannot be created: %s", c.free, Sentence(err)))
		}
	}
	size := p.GetSpec().GetSize()
	least := size
	if p.GetSpec().MinSize != nil {
		least = min(size, p.GetSpec().GetMinSize())
	}
	switch unfinished := c.ready < least || Wanted(p, nil) != generation; {
	case p.GetRollout().GetHalted() != "" && unfinished:
		status.State, status.Message = PoolDegraded, strings.TrimPrefix(c.delay, "; ")
	case c.failing != "" && unfinished:
		status.State, status.Message = PoolDegraded, c.failing+c.delay
	case unfinished:
		what := "ready"
		if status.Behind > 0 {
			what = "up to date" // Machines on an earlier generation are ready too.
		}
		status.State, status.Message = PoolProgressing, fmt.Sprintf("%d of %d machines are %s", c.ready, size, what)
		if c.behind > 0 {
			status.Message += fmt.Sprintf(", %d converge to generation %d", c.behind, generation)
		}
		if c.next > 0 {
			status.Message += fmt.Sprintf(", %d get generation %d after them", c.next, generation)
		}
		status.Message += c.delay
	default:
		status.State, status.Message = PoolReady, c.failing
		if why := PoolHealth(s, p); why != "" && c.ready > 0 {
			status.State, status.Message = PoolDegraded, why
		}
	}
	switch n := len(c.heirs); {
	case status.GetMessage() != "":
	case p.GetFleet().GetScaling().GetError() != "":
		status.Message = "the demand is unknown: " + p.GetFleet().GetScaling().GetError()
	case n > 0:
		status.Message = fmt.Sprintf("machines prepared to take over: %d%s", n, c.delay)
	default:
		status.Message = strings.TrimPrefix(c.delay, "; ")
	}
	return status
}

// census counts the machines of a pool.
type census struct {
	heirs map[string]bool
	// free counts empty slots. behind counts ready machines that have yet to prove the current generation, and next those that have not
	// received it.
	machines, ready, behind, next, free uint32
	// failing describes the first failing machine, and delay the first blocked one.
	failing, delay string
}

func (c *census) count(s *Snapshot, p *provisionrv1.Pool, m *provisionrv1.Machine) {
	status, slot := m.GetStatus(), m.GetSpec().GetSlot()
	c.machines++
	if _, why, waits := strings.Cut(status.GetReason(), Waiting); waits &&
		(status.GetPhase() <= provisionrv1.Phase_PHASE_BOOTING || status.GetPhase() == provisionrv1.Phase_PHASE_TERMINATING) {
		why = Waiting + why
		c.noteDelay(slot + " is " + why)
	}
	if hint := s.DrainHint(m); hint != "" {
		c.noteDelay(hint)
	}
	if c.heirs[m.GetMetadata().GetName()] {
		return
	}
	switch status.GetPhase() {
	case provisionrv1.Phase_PHASE_READY:
		if Proven(s, p, m) {
			c.ready++
			return
		}
		if Wanted(p, m) != p.GetMetadata().GetGeneration() {
			c.next++
			return
		}
		c.behind++
		if agent := status.GetAgent(); !agent.GetConverged() && agent.GetMessage() != "" {
			c.noteDelay(slot + ": " + agent.GetMessage())
		}
	case provisionrv1.Phase_PHASE_DEGRADED, provisionrv1.Phase_PHASE_UNREACHABLE, provisionrv1.Phase_PHASE_FAILED:
		if c.failing == "" {
			c.failing = slot + ": " + status.GetReason()
		}
	}
}

// noteDelay records the first reason that the pool is delayed.
func (c *census) noteDelay(what string) {
	if c.delay == "" {
		c.delay = "; " + what
	}
}

// Sentence joins an error's message and hint.
func Sentence(err *errs.Error) string {
	if err.Hint == "" {
		return err.Message
	}
	return err.Message + ": " + err.Hint
}

// Waiting prefixes the reason of a machine blocked by an external cause. The pool's status repeats that reason.
const Waiting = "waiting: "

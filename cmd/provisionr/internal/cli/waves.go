package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
)

// generationProven reports whether a pool's current generation is proven on all of its existing machines. Machines that cannot be
// launched yet are ignored, because the pool's state already reflects whether it has enough.
func generationProven(p *provisionrv1.Pool, now scene) bool {
	generation := p.GetMetadata().GetGeneration()
	r := now.rollout(p.GetMetadata().GetName())
	if r == nil {
		return true
	}
	if r.GetGeneration() != generation || r.GetSettled() != generation {
		return false
	}
	for _, m := range now.machines {
		s := m.GetStatus()
		// Until an upgrade has raised the feature level, servers record no proven generation.
		proven := cmp.Or(s.GetProvenGeneration(), s.GetAgent().GetPoolGeneration())
		if m.GetSpec().GetPool() == r.GetPool() && (s.GetTurn() != nil || s.GetPhase() == provisionrv1.Phase_PHASE_READY && proven < generation) {
			return false
		}
	}
	return true
}

// rollout returns a pool's rollout status, or nil if the servers report none.
func (s scene) rollout(pool string) *provisionrv1.RolloutStatus {
	for _, r := range s.rollouts {
		if r.GetPool() == pool {
			return r
		}
	}
	return nil
}

// stallTimeout is how long machines may fail without any progress before a wait gives up. It allows for transient failures.
const stallTimeout = time.Minute

// stallDetector detects rollouts in which machines fail and nothing progresses.
type stallDetector struct {
	what  string
	since time.Time
}

// checkStalled returns an error if the rollout needs an operator: it is halted, or machines have been failing without progress.
func (s *stallDetector) checkStalled(r *provisionrv1.RolloutStatus, now time.Time) error {
	if r.GetState() == "halted" {
		return rolloutError(r, fmt.Sprintf("generation %d of pool %s is halted: %s", r.GetGeneration(), r.GetPool(), r.GetReason()))
	}
	var what, first string
	for _, m := range r.GetMachines() {
		what += m.GetMachine() + m.GetState() + dec(m.GetProven()) + " "
		if m.GetState() == "failing" && first == "" {
			first = m.GetMachine() + " fails: " + m.GetReason()
		}
	}
	if first == "" || what != s.what {
		s.what, s.since = what, now
		return nil
	}
	if now.Sub(s.since) < stallTimeout {
		return nil
	}
	return rolloutError(r, fmt.Sprintf("pool %s is not becoming ready: %s; the servers keep retrying", r.GetPool(), first))
}

// rolloutError builds an error from the failing machines' latest messages and the suggested commands.
func rolloutError(r *provisionrv1.RolloutStatus, why string) error {
	for _, m := range r.GetMachines() {
		if m.GetState() == "failing" && !strings.Contains(why, m.GetReason()) {
			why += fmt.Sprintf("\n  %s: %s", m.GetMachine(), clean(m.GetReason()))
		}
	}
	var hints []string
	for _, m := range r.GetRemedies() {
		hints = append(hints, fmt.Sprintf("`%s` %s", m.GetCommand(), m.GetEffect()))
	}
	hints = append(hints, fmt.Sprintf("`provisionr rollout status %s` shows the details", r.GetPool()))
	return errs.New(errs.Conflict, "%s", why).WithHint("%s", strings.Join(hints, "\nhint: "))
}

// waves reports when machines start and finish their turns, and what rollouts are waiting for.
type waves struct {
	// states holds each machine's last state by ID, turns the start of each open turn, and waits what each pool is waiting for.
	states map[string]string
	turns  map[string]time.Time
	waits  map[string]string
}

// newLines returns one line for each change since the previous call.
func (w *waves) newLines(now scene) []string {
	if w.states == nil {
		w.states, w.turns, w.waits = map[string]string{}, map[string]time.Time{}, map[string]string{}
	}
	var out []string
	for _, r := range now.rollouts {
		for _, m := range r.GetMachines() {
			before := w.states[m.GetId()]
			w.states[m.GetId()] = m.GetState()
			began, turn := w.turns[m.GetId()]
			switch m.GetState() {
			case before:
			case "turn":
				w.turns[m.GetId()] = m.GetSince().AsTime()
				out = append(out, fmt.Sprintf("%s begins its turn: %s", m.GetMachine(), m.GetReason()))
			case "proven":
				delete(w.turns, m.GetId())
				if turn {
					out = append(out, fmt.Sprintf("%s has generation %d, proven after %s", m.GetMachine(), r.GetGeneration(), max(time.Since(began), 0).Round(time.Second)))
				} else if before != "" && before != "changing" {
					out = append(out, fmt.Sprintf("%s has generation %d", m.GetMachine(), r.GetGeneration()))
				}
			}
		}
		waits := waitsFor(r)
		about := waits
		if i := slices.IndexFunc(r.GetMachines(), func(m *provisionrv1.RolloutMachine) bool { return m.GetState() == "failing" }); i >= 0 && waits != "" {
			about = r.GetMachines()[i].GetMachine() // Compare by machine, because its error may differ on each retry.
		}
		if waits != "" && about != w.waits[r.GetPool()] {
			out = append(out, waits)
		}
		w.waits[r.GetPool()] = about
	}
	return out
}

// waitsFor describes what blocks a rollout and the command that unblocks it, or returns "".
func waitsFor(r *provisionrv1.RolloutStatus) string {
	if r.GetState() != "waiting" && r.GetState() != "paused" {
		return ""
	}
	line := fmt.Sprintf("pool %s is %s: %s", r.GetPool(), r.GetState(), short(r.GetReason(), 200))
	if len(r.GetRemedies()) > 0 {
		line += fmt.Sprintf(" (`%s` %s)", r.GetRemedies()[0].GetCommand(), r.GetRemedies()[0].GetEffect())
	}
	return line
}

// turnMessage describes a ready machine's current or pending interruption, or returns "".
func turnMessage(s *provisionrv1.MachineStatus) string {
	switch {
	case s.GetTurn() != nil:
		return "in its turn: " + s.GetTurn().GetReason()
	case s.GetReboot() != nil:
		return "boots again: " + s.GetReboot().GetReason()
	case s.GetReplace() != "":
		return "to be replaced: " + s.GetReplace()
	case len(s.GetAgent().GetInterrupts()) > 0:
		return "waits for its turn: " + strings.Join(s.GetAgent().GetInterrupts(), ", ")
	}
	return ""
}

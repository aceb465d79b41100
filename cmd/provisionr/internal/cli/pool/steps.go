package pool

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// steps reports each machine's phases, messages and turns, and what rollouts are waiting for.
type steps struct {
	// These hold by ID each machine's last phase, and the last message that it had while ready.
	phases   map[string]provisionrv1.Phase
	messages map[string]string
	// These three hold by ID each machine's last state, the start of its open turn, and what it was last awaited for.
	states  map[string]string
	turns   map[string]time.Time
	awaited map[string]awaited
	// waits holds what each pool is waiting for.
	waits map[string]string
}

// awaited identifies what a machine is awaited for, whichever words its retries find.
type awaited struct {
	kind       provisionrv1.FailureKind
	subject    string
	generation uint64
}

// newLines returns one line for each change since the previous call.
func (w *steps) newLines(now scene) []string {
	if w.states == nil {
		w.states, w.turns, w.waits = map[string]string{}, map[string]time.Time{}, map[string]string{}
		w.phases, w.messages, w.awaited = map[string]provisionrv1.Phase{}, map[string]string{}, map[string]awaited{}
	}
	lines := append(w.newPhases(now), w.newTurns(now)...)
	for i := range lines {
		lines[i] = render.Clean(lines[i])
	}
	return lines
}

func (w *steps) newPhases(now scene) (out []string) {
	for _, m := range now.machines {
		id, phase, message := m.GetMetadata().GetName(), m.GetStatus().GetPhase(), cmp.Or(now.earlierFailure(m), render.OwnMessage(m))
		news := phase == provisionrv1.Phase_PHASE_READY && message != "" && w.messages[id] != message
		if w.phases[id] == phase && !news {
			continue
		}
		if w.phases[id] = phase; news {
			w.messages[id] = message
		}
		line := fmt.Sprintf("%s %s", findings.Name(m), render.EnumText(phase))
		if message != "" {
			line += ": " + message
		}
		out = append(out, line)
	}
	return out
}

func (w *steps) newTurns(now scene) (out []string) {
	for _, r := range now.rollouts {
		for _, m := range r.GetMachines() {
			before := w.states[m.GetId()]
			w.states[m.GetId()] = m.GetState()
			began, turn := w.turns[m.GetId()]
			switch m.GetState() {
			case before:
			case "turn":
				w.turns[m.GetId()] = m.GetSince().AsTime()
				// A turn that is left from a halted rollout has that one's reason.
				if !m.GetSince().AsTime().Before(r.GetSince().AsTime()) {
					out = append(out, fmt.Sprintf("%s begins its turn: %s", m.GetMachine(), m.GetReason()))
				}
			case "proven":
				delete(w.turns, m.GetId())
				if turn {
					if since := r.GetSince().AsTime(); since.After(began) {
						began = since // The turn began with an earlier generation.
					}
					out = append(out, fmt.Sprintf("%s has generation %d, proven after %s", m.GetMachine(), r.GetGeneration(), max(time.Since(began), 0).Round(time.Second)))
				} else if before != "" && before != "changing" {
					out = append(out, fmt.Sprintf("%s has generation %d", m.GetMachine(), r.GetGeneration()))
				}
			}
			what := awaited{m.GetFailure().GetKind(), m.GetFailure().GetSubject(), m.GetWanted()}
			if isAwaited(m) && !predates(m.GetFailure(), r) && what != w.awaited[m.GetId()] {
				w.awaited[m.GetId()] = what
				out = append(out, awaitedText(m))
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

// hasTime reports whether a machine is at work on a change, and the servers wait for it until a deadline.
func hasTime(m *provisionrv1.RolloutMachine) bool {
	return (m.GetState() == "turn" || m.GetState() == "changing") && m.GetDeadline() != nil
}

// isAwaited reports whether a machine still has time for something that does not work yet, such as a service that is starting.
func isAwaited(m *provisionrv1.RolloutMachine) bool { return hasTime(m) && m.GetFailure() != nil }

func awaitedText(m *provisionrv1.RolloutMachine) string {
	deadline := m.GetDeadline().AsTime().Local().Format(time.TimeOnly)
	return fmt.Sprintf("waiting until %s for %s", deadline, findings.Headline(m.GetMachine(), m.GetFailure()))
}

// waitsFor describes what blocks a rollout and the command that unblocks it, or returns "".
func waitsFor(r *provisionrv1.RolloutStatus) string {
	waiting := r.GetState() == "waiting" && !predates(r.GetFailure().GetFailure(), r)
	if !waiting && r.GetState() != "paused" {
		return ""
	}
	line := fmt.Sprintf("pool %s is %s: %s", r.GetPool(), r.GetState(), render.Short(r.GetReason(), 200))
	if len(r.GetRemedies()) > 0 {
		line += fmt.Sprintf(" (`%s` %s)", r.GetRemedies()[0].GetCommand(), r.GetRemedies()[0].GetEffect())
	}
	return line
}

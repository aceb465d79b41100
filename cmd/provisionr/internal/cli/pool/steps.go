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

// stepLog produces the progress lines of commands such as `apply` when the output is not a terminal. It remembers the last state of
// each machine and pool, so that it reports only changes, such as:
//
//	web-1 begins its turn: restart nginx.service
//	web-1 has generation 4, proven after 12s
//
// A turn is a machine's permission to interrupt its services. A generation is a version of the pool's spec, and it is proven when the
// machine's checks pass with it.
type stepLog struct {
	// These maps are keyed by machine ID.
	phases   map[string]string     // As the log shows them.
	messages map[string]string     // The last message that the machine had while it was ready.
	states   map[string]string     // The machine's last state in its rollout.
	turns    map[string]time.Time  // The start of the machine's current turn.
	awaited  map[string]failureKey // The failure that the machine was last given time to recover from.

	// waits maps each pool to its last reason for waiting.
	waits map[string]string
}

// failureKey identifies a failure independently of its message, which can differ on each retry.
type failureKey struct {
	kind       provisionrv1.FailureKind
	subject    string
	generation uint64
}

// newLines returns one line for each change since the previous call.
func (w *stepLog) newLines(now poolSnapshot) []string {
	if w.states == nil {
		w.states, w.turns, w.waits = map[string]string{}, map[string]time.Time{}, map[string]string{}
		w.phases, w.messages, w.awaited = map[string]string{}, map[string]string{}, map[string]failureKey{}
	}
	lines := append(w.newPhases(now), w.newTurns(now)...)
	for i := range lines {
		lines[i] = render.Clean(lines[i])
	}
	return lines
}

func (w *stepLog) newPhases(now poolSnapshot) (out []string) {
	for _, m := range now.machines {
		id, phase := m.GetMetadata().GetName(), render.MachineCell(m).Text
		message := cmp.Or(now.earlierFailure(m), render.ActivityMessage(m))
		// A machine gets a line when its phase changes. A ready machine also gets one when its message changes.
		hasNewMessage := m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY && message != "" && w.messages[id] != message
		if w.phases[id] == phase && !hasNewMessage {
			continue
		}
		w.phases[id] = phase
		if hasNewMessage {
			w.messages[id] = message
		}
		line := fmt.Sprintf("%s %s", findings.Name(m), phase)
		if message != "" {
			line += ": " + message
		}
		out = append(out, line)
	}
	return out
}

// newTurns returns lines for the machines that began a turn or finished their change, and for new reasons for waiting.
func (w *stepLog) newTurns(now poolSnapshot) (out []string) {
	for _, r := range now.rollouts {
		for _, m := range r.GetMachines() {
			before := w.states[m.GetId()]
			w.states[m.GetId()] = m.GetState()
			began, hadTurn := w.turns[m.GetId()]
			switch m.GetState() {
			// The state is unchanged, so there is nothing new to print.
			case before:
			case "turn":
				w.turns[m.GetId()] = m.GetSince().AsTime()
				// Skip a turn that is left over from a halted rollout, because its reason describes that earlier rollout.
				if !m.GetSince().AsTime().Before(r.GetSince().AsTime()) {
					out = append(out, fmt.Sprintf("%s begins its turn: %s", m.GetMachine(), m.GetReason()))
				}
			case "proven":
				delete(w.turns, m.GetId())
				if hadTurn {
					if since := r.GetSince().AsTime(); since.After(began) {
						began = since // The turn began with an earlier generation.
					}
					took := max(time.Since(began), 0).Round(time.Second)
					out = append(out, fmt.Sprintf("%s has generation %d, proven after %s", m.GetMachine(), r.GetGeneration(), took))
				} else if before != "" && before != "changing" {
					// The machine finished between two snapshots, or without a turn that this log saw. An empty previous state would
					// mean that it had already finished when it was first seen.
					out = append(out, fmt.Sprintf("%s has generation %d", m.GetMachine(), r.GetGeneration()))
				}
			}
			key := failureKey{m.GetFailure().GetKind(), m.GetFailure().GetSubject(), m.GetWanted()}
			// Announce each failure that the machine is given time to recover from only once.
			if isInGracePeriod(m) && !predates(m.GetFailure(), r) && key != w.awaited[m.GetId()] {
				w.awaited[m.GetId()] = key
				out = append(out, gracePeriodText(m))
			}
		}
		waits := blockerText(r)
		waitKey := waits
		if i := slices.IndexFunc(r.GetMachines(), func(m *provisionrv1.RolloutMachine) bool { return m.GetState() == "failing" }); i >= 0 && waits != "" {
			waitKey = r.GetMachines()[i].GetMachine() // Compare by machine, because its error may differ on each retry.
		}
		if waits != "" && waitKey != w.waits[r.GetPool()] {
			out = append(out, waits)
		}
		w.waits[r.GetPool()] = waitKey
	}
	return out
}

// hasDeadline reports whether a machine is applying a change, and the servers are waiting for it until a deadline.
func hasDeadline(m *provisionrv1.RolloutMachine) bool {
	return (m.GetState() == "turn" || m.GetState() == "changing") && m.GetDeadline() != nil
}

// isInGracePeriod reports whether a machine has a failure but still has time to recover, for example while a service is starting.
func isInGracePeriod(m *provisionrv1.RolloutMachine) bool {
	return hasDeadline(m) && m.GetFailure() != nil
}

func gracePeriodText(m *provisionrv1.RolloutMachine) string {
	deadline := m.GetDeadline().AsTime().Local().Format(time.TimeOnly)
	return fmt.Sprintf("waiting until %s for %s", deadline, findings.Headline(m.GetMachine(), m.GetFailure()))
}

// blockerText describes what blocks a rollout and the command that unblocks it, or returns "".
func blockerText(r *provisionrv1.RolloutStatus) string {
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

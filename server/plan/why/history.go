package why

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// history returns a machine's timeline. It starts with the events that explain why the slot's previous machine was removed, followed by
// the machine's own events in log order. The pool's generations, the launch and workflow steps are inserted by log index, or else by
// time.
func history(s *state.Snapshot, m *provisionrv1.Machine) []*step {
	var own, predecessorEvents, poolEvents []*provisionrv1.Event
	for e := range s.Events(0) {
		switch {
		case e.GetMachine() == m.GetMetadata().GetName():
			own = append(own, e)
		case e.GetPool() != m.GetSpec().GetPool():
		case event.PoolCreated.Is(e) && len(own) == 0:
			predecessorEvents, poolEvents = nil, []*provisionrv1.Event{e} // Earlier events concern another pool of this name.
		case event.PoolChanged.Is(e), event.PoolScaled.Is(e):
			poolEvents = append(poolEvents, e)
		// Before the machine's own first event, events about its slot concern a predecessor.
		case len(own) == 0 && e.GetSlot() == m.GetSpec().GetSlot() && explainsDeparture(e.GetReason()):
			// Keep only the events of the most recent predecessor.
			predecessorEvents = append(slices.DeleteFunc(predecessorEvents, func(p *provisionrv1.Event) bool { return p.GetMachine() != e.GetMachine() }), e)
		}
	}
	var steps []*step
	for _, e := range predecessorEvents {
		steps = append(steps, eventStep(e, "request", "previous machine "+e.GetMachine()+": "+e.GetMessage()))
	}
	if len(own) == 0 || !event.MachineCreated.Is(own[0]) {
		steps = append(steps, &step{Stage: "request", Time: m.GetMetadata().GetCreated(), Text: fmt.Sprintf(
			"the machine was created for generation %d of pool %s; its earliest events have expired", m.GetSpec().GetPoolGeneration(), m.GetSpec().GetPool())})
	}
	for _, e := range own {
		steps = append(steps, eventStep(e, stageOf(e.GetReason()), eventText(e)))
	}
	for _, more := range slices.Concat(generationSteps(s, m, poolEvents), launchSteps(m), workflowSteps(s, m)) {
		at := slices.IndexFunc(steps, func(other *step) bool {
			if other.Index != 0 && more.Index != 0 {
				return other.Index > more.Index
			}
			return other.Time.AsTime().After(more.Time.AsTime())
		})
		if at < 0 {
			at = len(steps)
		}
		steps = slices.Insert(steps, at, more)
	}
	return steps
}

// eventText returns an event's message as an explanation shows it. Stored messages cannot be reworded, because servers of all
// releases must derive the same state from the log.
func eventText(e *provisionrv1.Event) string {
	switch {
	case event.AuditDifference.Is(e) && e.GetSubject() != "":
		return e.GetSubject() + " differs from its desired state, and was left unchanged" // Without the diff.
	case event.GenerationReleased.Is(e):
		return e.GetSlot() + " gets the change before the others"
	case event.TurnBegun.Is(e):
		return strings.Replace(e.GetMessage(), "has its turn", "is being interrupted", 1)
	}
	return e.GetMessage()
}

// explainsDeparture reports whether an event with this reason explains why a machine was removed.
func explainsDeparture(reason string) bool {
	return slices.Contains([]string{event.MachineDeleting.Reason(), event.ReplacementAsked.Reason(), event.MachineNotice.Reason(),
		event.MachineFailed.Reason(), event.MachineDraining.Reason(), event.MachineTerminating.Reason()}, reason)
}

// stageOf returns the category under which the timeline shows an event with this reason.
func stageOf(reason string) string {
	switch reason {
	case event.MachineCreated.Reason(), event.MachineAdopted.Reason(), event.MachineDeleting.Reason(), event.ReplacementAsked.Reason(),
		event.ReplacementCancelled.Reason():
		return "request"
	case event.MachineLaunching.Reason():
		return "launch"
	case event.MachineBooting.Reason(), event.MachineJoining.Reason(), event.MachineJoined.Reason(), event.MachineConnected.Reason(),
		event.MachineConverging.Reason(), event.RebootBegun.Reason(), event.RebootDone.Reason(),
		event.RestartBegun.Reason(), event.RestartFailed.Reason(), event.MachineStarted.Reason(), event.StartFailed.Reason():
		return "boot"
	case event.GenerationReleased.Reason(), event.TurnBegun.Reason(), event.TurnEnded.Reason(), event.DriftRepaired.Reason(),
		event.ResourceFailed.Reason(), event.DiskGrown.Reason(), event.DiskNotGrown.Reason():
		return "change"
	case event.MachineReady.Reason(), event.MachineDegraded.Reason(), event.ProofFailed.Reason(), event.ProofRecovered.Reason():
		return "proof"
	}
	return "event"
}

func eventStep(e *provisionrv1.Event, stage, text string) *step {
	return &step{Stage: stage, Text: text, Time: e.GetTime(), Index: e.GetVersion().GetIndex(), By: userName(e.GetCaller()), Warning: e.GetWarning()}
}

// userName returns the name of a caller, or "" for a server or an agent.
func userName(c *provisionrv1.Caller) string {
	if c.GetKind() != "user" {
		return ""
	}
	return c.GetName()
}

// generationSteps describes the generation that the machine was created for, and the later ones up to the one that it should run.
// A revision stores no log index, so that comes from the event with the same commit time.
func generationSteps(s *state.Snapshot, m *provisionrv1.Machine, poolEvents []*provisionrv1.Event) []*step {
	pool, first := m.GetSpec().GetPool(), m.GetSpec().GetPoolGeneration()
	last := m.GetStatus().GetAgent().GetPoolGeneration()
	if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE {
		last = state.Wanted(s.Pool(pool), m)
	}
	var steps []*step
	for r := range s.Revisions(pool) {
		if r.GetGeneration() < first || r.GetGeneration() > max(first, last) {
			continue
		}
		next := &step{Stage: "change", Time: r.GetAt(), By: userName(r.GetCaller()), Text: "pool " + pool + " was applied"}
		if r.GetGeneration() == first {
			next.Stage = "request"
		}
		if i := slices.IndexFunc(poolEvents, func(e *provisionrv1.Event) bool { return e.GetTime().AsTime().Equal(r.GetAt().AsTime()) }); i >= 0 {
			next.Text, next.Index = poolEvents[i].GetMessage(), poolEvents[i].GetVersion().GetIndex()
		}
		next.Text += fmt.Sprintf(" (generation %d, size %d)", r.GetGeneration(), r.GetSpec().GetSize())
		steps = append(steps, next)
	}
	return steps
}

// launchSteps describes the latest request to the provider, if there was one.
func launchSteps(m *provisionrv1.Machine) []*step {
	status := m.GetStatus()
	if status.GetLaunch() == nil {
		return nil
	}
	os, choice := m.GetSpec().GetOs(), status.GetLaunch().GetChoice()
	parts := []string{fmt.Sprintf("provider %s was asked for %s %s", m.GetSpec().GetProvider(), os.GetDistribution(), os.GetRelease())}
	for _, detail := range [][2]string{
		{"image", cmp.Or(choice.GetImageName(), choice.GetImage())}, {"type", cmp.Or(choice.GetTypeName(), choice.GetType())},
		{"pricing", choice.GetPriceClass()}, {"zone", choice.GetZone()}, {"subnet", choice.GetSubnet()},
		{"address", status.GetLaunch().GetAddress()}, {"and returned instance", status.GetProviderId()},
	} {
		if detail[1] != "" {
			parts = append(parts, detail[0]+" "+detail[1])
		}
	}
	return []*step{{Stage: "launch", Time: status.GetLaunchedAt(), Text: strings.Join(parts, ", ")}}
}

// workflowSteps describes the workflow steps that started on the machine.
func workflowSteps(s *state.Snapshot, m *provisionrv1.Machine) []*step {
	var steps []*step
	for run := range s.Runs() {
		for _, begun := range run.GetSteps() {
			for _, task := range begun.GetMachines() {
				if task.GetId() == m.GetMetadata().GetName() && task.GetStarted() != nil {
					steps = append(steps, &step{
						Stage: "task", Time: task.GetStarted(), By: userName(run.GetStarter()), Warning: task.GetState() == "failed" || task.GetState() == "unknown",
						Text: fmt.Sprintf("workflow run %s, step %s: %s", run.GetMetadata().GetName(), begun.GetName(), task.GetState()),
					})
				}
			}
		}
	}
	return steps
}

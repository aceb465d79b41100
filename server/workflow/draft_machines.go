package workflow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/waveplan"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// commandUser is the account under which agents run commands and checks.
const commandUser = "root"

// maxRendered bounds the machines for which a plan renders a command. For further ones it shows the template.
const maxRendered = 20

// machines drafts a step that works on machines.
func (s *stepDraft) machines() {
	work := s.spec().GetMachines()
	names, finished := s.selection()
	s.out.User, s.out.Waves = commandUser, wavesOf(work, names, finished)
	if a := work.GetApprove(); a != nil && len(s.out.Waves)+finished != 1 {
		s.out.Actions = s.approval(a)
		s.out.Actions[0].Settings = "after the first wave; " + s.out.Actions[0].Settings
	}
	if len(work.GetLast()) > 0 {
		s.out.Actions = append(s.out.Actions, &provisionrv1.PlannedAction{
			Kind: "last", Text: shellQuote(work.GetLast()), Settings: "before each wave; machines on which it succeeds move to the end",
		})
	}
	s.out.Actions = append(s.out.Actions, s.commands(work.GetSteps(), names)...)
	s.out.Undo = s.commands(work.GetUndo(), slices.Concat(touchedBy(s.real), names))
	if len(work.GetWaves()) == 0 && len(names) != 1 {
		s.note("it runs on all its machines at once, outside the pool's safety limits")
	}
	for _, name := range names {
		if err := refuseRemoval(s.drafter.snapshot, work.GetSteps(), s.drafter.snapshot.MachineNamed(name)); err != nil {
			s.note("it fails if this remains so: %s", state.Sentence(err))
			break
		}
	}
	if work.GetMaxFailed() > 0 {
		s.note("it goes on until more than %d machines have failed", work.GetMaxFailed())
	}
	if done := touchedBy(s.real); len(done) > 0 {
		s.note("it has already run on %s", abridge(done))
	}
	s.unsure = s.unsure || changesObjects(s.spec())
}

// wavesOf divides the machines that are left into waves, after so many have finished.
func wavesOf(work *provisionrv1.MachineWork, names []string, finished int) (waves []*provisionrv1.PlannedWave) {
	for from := 0; from < len(names); {
		to := len(names)
		if len(work.GetWaves()) > 0 {
			to = waveplan.UpTo(work.GetWaves(), finished+len(names), finished+from) - finished
		}
		waves = append(waves, &provisionrv1.PlannedWave{Machines: names[from:to]})
		from = to
	}
	return waves
}

// selection returns the machines that the step has yet to work on, as far as they are known, and how many have finished.
func (s *stepDraft) selection() (names []string, finished int) {
	if s.real != nil {
		return remaining(s.real)
	}
	if names, ok := s.pinned(s.out.Step); ok {
		if len(names) == 0 {
			s.note("it selects no machine")
		}
		return names, 0
	}
	work := s.spec().GetMachines()
	selector := &provisionrv1.MachineWork{
		Pool: work.GetPool(), Role: work.GetRole(), Labels: work.GetLabels(), Names: work.GetNames(), State: work.GetState(), Waves: work.GetWaves(),
	}
	written := strings.ReplaceAll(strings.TrimSpace(s.asWritten("", selector).Text), "\n", "; ")
	s.note("its machines are selected when it begins, by %s", written)
	if anyText(selector, s.computesUnknown) {
		return nil, 0
	}
	names, _ = s.selectMachines(work) // They may not exist yet.
	return names, 0
}

// undoOnly drafts the undo steps of a step that has ended, and reports whether it has any to run.
func (s *stepDraft) undoOnly(done *provisionrv1.StepRun) bool {
	names, undo := touchedBy(done), s.spec().GetMachines().GetUndo()
	if len(names) == 0 || len(undo) == 0 {
		return false
	}
	s.out.User, s.out.Waves, s.out.Undo = commandUser, []*provisionrv1.PlannedWave{{Machines: names}}, s.commands(undo, names)
	s.note("it has already run; a rejection or a failure undoes it")
	return true
}

func touchedBy(step *provisionrv1.StepRun) []string {
	return namesOf(filter(step.GetMachines(), func(m *provisionrv1.MachineRun) bool { return m.GetStarted() != nil }))
}

// commands drafts what machines do. Each distinct text appears once.
func (s *stepDraft) commands(steps []*provisionrv1.MachineStep, names []string) (actions []*provisionrv1.PlannedAction) {
	for i, step := range steps {
		on := &machinePlanner{wavePlanner: &wavePlanner{planner: s.planner, steps: steps}, m: &provisionrv1.MachineRun{Step: uint32(i)}}
		varies := anyText(templatesOf(step), func(text string) bool { return strings.Contains(text, "{{") })
		var distinct []*provisionrv1.PlannedAction
		for _, name := range names[:min(len(names), maxRendered)] {
			on.record = cmp.Or(s.drafter.snapshot.MachineNamed(name), futureMachine())
			a := s.machineAction(on)
			if !slices.ContainsFunc(distinct, func(other *provisionrv1.PlannedAction) bool { return absorb(other, a, name) }) {
				a.Machines = []string{name}
				distinct = append(distinct, a)
			}
			if !varies {
				break
			}
		}
		namesMachine := varies && anyText(templatesOf(step), func(text string) bool { return strings.Contains(text, "Machine") })
		switch {
		case len(names) == 0:
			on.record = futureMachine()
			distinct = append(distinct, s.machineAction(on))
		case len(names) > maxRendered && namesMachine:
			rest := s.asWritten(distinct[0].Kind, step)
			rest.Machines = names[maxRendered:]
			distinct = append(distinct, rest)
			s.note("commands that name the machine are rendered for the first %d machines only", maxRendered)
		case len(distinct) == 1:
			distinct[0].Machines = nil
		}
		actions = append(actions, distinct...)
	}
	return actions
}

// templatesOf returns the parts of a step that are templates. A script is none.
func templatesOf(step *provisionrv1.MachineStep) *provisionrv1.MachineStep {
	return &provisionrv1.MachineStep{Run: step.GetRun(), Wait: step.GetWait(), Secrets: step.GetSecrets()}
}

// absorb adds a machine to an action if a, which names no machines, is the same otherwise.
func absorb(into, a *provisionrv1.PlannedAction, machine string) bool {
	same := proto.CloneOf(a)
	same.Machines = into.Machines
	if !proto.Equal(into, same) {
		return false
	}
	into.Machines = append(into.Machines, machine)
	return true
}

// futureMachine stands for a machine that does not exist yet.
func futureMachine() *provisionrv1.Machine {
	return &provisionrv1.Machine{
		Spec:   &provisionrv1.MachineSpec{Slot: unknownMachine, Fqdn: "<DNS name of the machine>", Pool: "<pool of the machine>"},
		Status: &provisionrv1.MachineStatus{Address: "<address of the machine>"},
	}
}

// machineAction drafts the current step of a machine.
func (s *stepDraft) machineAction(on *machinePlanner) *provisionrv1.PlannedAction {
	step := on.current()
	var a *provisionrv1.PlannedAction
	switch {
	case step.GetAction() != "":
		a = &provisionrv1.PlannedAction{Kind: "action", Text: step.GetAction()}
	case step.GetWait().GetFor() != nil:
		a = &provisionrv1.PlannedAction{Kind: "wait", Text: "for " + spec.FormatDuration(durationOf(step.GetWait()))}
	case step.GetWait() != nil:
		wait, err := s.waitAction(step.GetWait(), on.record)
		if !s.rendered(step, err) {
			return s.asWritten("wait", step)
		}
		a = s.plannedAction(wait)
	default:
		c, err := on.command()
		if !s.rendered(templatesOf(step), err) {
			return s.asWritten("run", step)
		}
		a = plannedCommand(step, c)
	}
	a.Settings = "time limit " + spec.FormatDuration(on.timeout())
	if step.GetRetries() > 0 {
		a.Settings += fmt.Sprintf("; retries: %d", step.GetRetries())
	}
	if len(step.GetCollect()) > 0 {
		a.Settings += "; collects " + shellQuote(step.GetCollect())
	}
	return a
}

func plannedCommand(step *provisionrv1.MachineStep, c command) *provisionrv1.PlannedAction {
	variables := maps.Clone(c.task.GetEnvironment())
	variables["MACHINE"] = unknownMachine
	for variable, secret := range c.secrets {
		variables[variable] = secretName(secret)
	}
	if step.GetScript() != "" {
		return &provisionrv1.PlannedAction{Kind: "script", Text: step.GetScript(), Environment: pairs(variables, "=")}
	}
	return &provisionrv1.PlannedAction{Kind: "run", Text: shellQuote(c.task.GetCommand()), Environment: pairs(variables, "=")}
}

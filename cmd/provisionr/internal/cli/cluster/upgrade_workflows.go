package cluster

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func (s *storedState) checkWorkflow(w *provisionrv1.Workflow, add addDifference) {
	if s.level == level030 {
		s.checkMeaning(w, add)
	}
	if err := meaning.Old.CheckDefaults(w.GetSpec()); err != nil && s.level < level030 {
		add("adds-fields", "a run with its defaults stops before the first step: "+err.Error(), "make that edit after the upgrade")
	}
	for _, step := range w.GetSpec().GetSteps() {
		if s.level < level040 && step.GetOnFailure() != "continue" && s.matchesNoPool(step.GetMachines()) {
			add("no-pool", "step "+step.GetName()+" matches no pool, and fails instead of succeeding without work",
				"correct its role and labels, or give it onFailure: continue")
		}
		// The servers write the workflows of backups themselves.
		generated := w.GetMetadata().GetAnnotations()[spec.BackupsAnnotation] != ""
		if s.level <= level040 && !generated && waitsForPool(step) {
			add("workflow-waits", "step "+step.GetName()+" may wait longer for its pool, and fails if the rollout is halted or the pool is deleted",
				"check that its timeout covers the whole change, including the deletion of old machines")
		}
	}
}

// waitsForPool reports whether a step waits until a whole pool is ready, as opposed to one machine or a check.
func waitsForPool(step *provisionrv1.WorkflowStep) bool {
	forPool := func(w *provisionrv1.Wait) bool { return w.GetReady() != nil && w.GetPool() != "" }
	onMachines := slices.Concat(step.GetMachines().GetSteps(), step.GetMachines().GetUndo())
	changesPool := step.GetApply() != "" || step.GetScale() != nil
	return changesPool || forPool(step.GetWait()) ||
		slices.ContainsFunc(onMachines, func(m *provisionrv1.MachineStep) bool { return forPool(m.GetWait()) })
}

// checkRun reports an active run whose starter or approver has been deleted, disabled or demoted.
func (s *storedState) checkRun(run *provisionrv1.WorkflowRun, add addDifference) {
	if s.usersHidden {
		return
	}
	if starter := run.GetStarter(); s.lostRole(starter, run.GetSpec().GetRole(), run.GetStarted().AsTime()) {
		add("run-starter", "it pauses and its commands are killed, because "+starter.GetName()+", who started it, has lost that right",
			"let it end first, or take it over with `provisionr workflow resume "+run.GetMetadata().GetName()+"` once the upgrade is finished")
	}
	for _, step := range run.GetSteps() {
		gate := step.GetGate()
		for _, answer := range gate.GetAnswers() {
			if answer.GetApproved() && s.lostRole(answer.GetCaller(), gate.GetApproval().GetRole(), answer.GetTime().AsTime()) {
				add("run-approver", "its approval by "+answer.GetCaller().GetName()+", who has lost that right, stops counting",
					"let it end first, or approve it again once the upgrade is finished")
			}
		}
	}
}

// lostRole reports whether a user who acted at the given time now lacks the role that this needs, which is at least operator. A user of
// the same name who was created later is somebody else.
func (s *storedState) lostRole(caller *provisionrv1.Caller, role provisionrv1.Role, acted time.Time) bool {
	return caller.GetKind() == "user" && !slices.ContainsFunc(s.users, func(u *provisionrv1.User) bool {
		same := u.GetMetadata().GetName() == caller.GetName() && !u.GetMetadata().GetCreated().AsTime().After(acted)
		active := u.GetMetadata().GetDeleted() == nil && !u.GetSpec().GetDisabled()
		return same && active && u.GetSpec().GetRole() >= max(role, provisionrv1.Role_ROLE_OPERATOR)
	})
}

var readsOutput = regexp.MustCompile(`\{\{[^}]*\boutput `)

// checkMeaning reports a workflow that releases 0.2.0 and 0.3.0 interpret differently, and that may have been written for 0.2.0. After
// the upgrade, such a workflow gets the semantics of 0.2.0 again or, if its origin is unknown, stops where the two differ.
func (s *storedState) checkMeaning(w *provisionrv1.Workflow, add addDifference) {
	var all []*provisionrv1.Workflow
	for _, o := range s.objects {
		if o.GetWorkflow() != nil {
			all = append(all, o.GetWorkflow())
		}
	}
	release := meaning.Of(w, s.level, slices.Values(all), slices.Values(s.events))
	differences := meaning.Differences(w.GetSpec())
	onMachines := func(step *provisionrv1.WorkflowStep) bool { return step.GetMachines() != nil }
	runsCommands := slices.ContainsFunc(w.GetSpec().GetSteps(), onMachines)
	if release == meaning.Old && runsCommands && readsOutput.MatchString(w.GetSpec().String()) {
		differences = append(differences, "the output of a command includes its standard error")
	}
	for _, d := range differences {
		switch release {
		case meaning.Old:
			add("meaning-restored", "it was stored under 0.2.0 and gets that meaning back: "+d,
				"to keep the meaning of 0.3.0 instead, set spec.writtenFor after the upgrade")
		case meaning.Unknown:
			add("meaning-unknown", "it may be written for 0.2.0 or 0.3.0, so a run stops where they differ: "+d,
				"set spec.writtenFor after the upgrade")
		}
	}
}

// matchesNoPool reports whether a step selects machines by a role or labels that no pool has. A templated value is assumed to match.
func (s *storedState) matchesNoPool(work *provisionrv1.MachineWork) bool {
	if work.GetRole() == "" && len(work.GetLabels()) == 0 {
		return false
	}
	matchesAnything := func(text string) bool { return text == "" || strings.Contains(text, "{{") }
	return !slices.ContainsFunc(s.objects, func(o *provisionrv1.Object) bool {
		for key, value := range work.GetLabels() {
			if !matchesAnything(value) && o.GetPool().GetMetadata().GetLabels()[key] != value {
				return false
			}
		}
		named := matchesAnything(work.GetPool()) || work.GetPool() == spec.Name(o)
		hasRole := matchesAnything(work.GetRole()) || slices.Contains(o.GetPool().GetSpec().GetRoles(), work.GetRole())
		return o.GetPool() != nil && named && hasRole
	})
}

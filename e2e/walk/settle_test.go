package walk

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// The operator inspects a pool once its state has been unchanged for quietPeriod, or every inspectEvery if it keeps changing. The
	// test fails after patience.
	quietPeriod, inspectEvery, patience = 3 * time.Minute, 12 * time.Minute, 2 * time.Hour
	// lastResort is how long a machine may fail before the operator has it replaced.
	lastResort = 30 * time.Minute
)

// settle ends all faults and waits until all pools match their specs. The simulated operator helps only by following the advice in the
// servers' status messages, so a wait without working advice fails the test.
func (w *walk) settle() {
	w.heal()
	began, looked, changed, seen := time.Now(), time.Now(), time.Now(), (*state.Snapshot)(nil)
	tried := map[string]int{}
	for w.passing() {
		w.advance(3 * tick)
		if seen != w.Read() {
			seen, changed = w.Read(), time.Now()
		} else if time.Since(changed) < quietPeriod {
			continue
		}
		unsettled := slices.DeleteFunc(slices.Clone(pools), w.settled)
		active := slices.Collect(seen.ActiveRuns())
		switch {
		case len(unsettled)+len(active) == 0 && !seen.Recovering():
			for _, name := range pools {
				w.checkSettled(w.pools[name])
			}
			return
		case time.Since(began) > patience:
			w.fail("a wait does not end", "after %v: %s", tried, w.describe(unsettled, active))
		case time.Since(changed) >= quietPeriod, time.Since(looked) >= inspectEvery:
			if w.handleRestore() {
				looked, changed = time.Now(), time.Now()
				continue
			}
			for _, name := range unsettled {
				w.followAdvice(w.pools[name], tried, time.Since(began) > lastResort)
			}
			w.attendRuns(active)
			looked, changed = time.Now(), time.Now()
		}
	}
}

func (w *walk) settled(name string) bool {
	stored, machines := w.Read().Pool(name), w.machinesOf(name)
	if len(machines) != int(stored.GetSpec().GetSize()) {
		return false
	}
	for _, m := range machines {
		if _, index := state.SplitSlot(m.slot); !state.Stays(stored, index) {
			return false // It is still leaving, so the count is right only because another machine is missing.
		}
		unbaked := stored.Spec.GetBake() && len(w.clouds[m.provider].Images()) == 0
		if m.off || !m.reclaimed.IsZero() || m.desired.GetHold() != nil || unbaked || !w.isBalanced(m, stored.Spec) {
			return false
		}
	}
	rollout, _ := w.GetRollout(w.ctx, &provisionrv1.GetRolloutRequest{Pool: name}) // One that is being deleted has none.
	return stored == nil || rollout.GetState() == "done"
}

var quoted = regexp.MustCompile("`provisionr ([^`]+)`")

// anyMachine is the command that the servers suggest when many machines are dead at once. They leave NAME for a person to fill in.
const anyMachine = "delete machine NAME"

// advice returns a pool's rollout, and the commands that `get pools`, `rollout status` and `why` name.
func (w *walk) advice(name string) (rollout *provisionrv1.RolloutStatus, commands []string) {
	rollout, _ = w.GetRollout(w.ctx, &provisionrv1.GetRolloutRequest{Pool: name})
	pool, _ := w.GetPool(w.ctx, &provisionrv1.GetPoolRequest{Name: name})
	remedies, text := rollout.GetRemedies(), rollout.GetReason()+pool.GetStatus().GetMessage()
	for m := range w.Read().MachinesOf(name) {
		if m.Status.Phase != provisionrv1.Phase_PHASE_GONE {
			why := must(w.ExplainMachine(w.ctx, &provisionrv1.GetMachineRequest{Name: m.Metadata.Name}))
			remedies, text = append(remedies, why.Remedies...), text+why.Summary
		}
	}
	for _, f := range pool.GetStatus().GetFailures() {
		if strings.Contains(f.GetFailure().GetNext(), anyMachine) { // `status` shows it also while a halt fills the pool's message.
			commands = append(commands, anyMachine)
		}
	}
	for _, match := range quoted.FindAllStringSubmatch(text, -1) {
		commands = append(commands, match[1])
	}
	for _, r := range remedies {
		commands = append(commands, strings.TrimPrefix(r.Command, "provisionr "))
	}
	return rollout, commands
}

// followAdvice runs the least destructive command that the servers suggest for a pool, if there is one. tried counts earlier attempts.
// late is true once lastResort has passed, which allows deleting machines.
func (w *walk) followAdvice(p *pool, tried map[string]int, late bool) {
	if hasCrashingConfig(w.Read().Pool(p.name).GetSpec()) {
		w.step("apply " + p.name + " config mended")
		return
	}
	if w.zeroDisks(p) || w.abandonWaitingSlot(p) {
		return
	}
	rollout, commands := w.advice(p.name)
	w.checkHaltReason(p, rollout)
	w.checkLossesWerePlanned(p)
	w.checkBlockIsShown(rollout)
	if w.chooseDisksAfterRestore(p) || w.approveAfterRestore(commands) || w.approveLossOfOnlyCopy(p, commands) {
		return
	}
	if command := restart(rollout); command != "" {
		w.count("waits", rollout.State+" until delete machine")
		if p.protected {
			w.step("unprotect " + p.name) // The refusal would advise it.
		}
		w.step(command)
		return
	}
	// A correction can be refused while another machine still moves, so it gets further tries for each slot that halts the rollout.
	situation := " while " + rollout.GetState() + " " + rollout.GetFailure().GetSlot()
	if e := correction(rollout); e != "" && tried[e+situation] < 2 {
		w.count("waits", rollout.State+" until a corrected apply")
		tried[e+situation]++
		w.insist(p, "apply "+p.name+" "+e)
		return
	}
	// At every third halt, undo the rollout instead of resuming it. The undo may be refused, for example during a move.
	retried := fmt.Sprint("halts of ", p.name, " at ", rollout.GetGeneration())
	order := []string{"machine release", "rollout resume", "delete disk"}
	if rollout.GetState() == "halted" {
		if tried[retried]++; tried[retried]%3 == 0 {
			order = []string{"machine release", "delete disk", "rollout undo", "rollout resume"}
		}
	}
	outage := slices.Contains(commands, anyMachine)
	commands = slices.DeleteFunc(commands, func(c string) bool { return c == anyMachine })
	if late && (outage || p.spec.GetSafety().GetRepairDisabled() || w.Read().MustDrain(w.Read().Pool(p.name))) {
		order = slices.Insert(order, 0, "delete machine")
	}
	for _, verb := range append(order, "unprotect") {
		if i := slices.IndexFunc(commands, func(c string) bool { return strings.HasPrefix(c, verb) }); i >= 0 {
			if slot := slotName.FindString(commands[i]); verb == "delete disk" && !w.slot(slot).mayWait {
				w.fail("no plan warned of a wait", "%s", w.describe([]string{p.name}, nil))
			}
			w.count("waits", rollout.GetState()+" until "+verb)
			tried[commands[i]]++
			if p.protected && strings.HasPrefix(verb, "delete") {
				w.step("unprotect " + p.name) // The refusal would advise it.
			}
			w.insist(p, commands[i])
			return
		}
	}
}

// insist runs a command. If the refusal says to remove a machine first, it does that and runs the command again.
func (w *walk) insist(p *pool, command string) {
	w.step(command)
	if match := quoted.FindStringSubmatch(w.hint); match != nil && strings.HasPrefix(match[1], "machine remove") {
		if p.protected {
			w.step("unprotect " + p.name) // The refusal would advise it.
		}
		w.step(match[1])
		w.step(command)
	}
}

var (
	keepPath     = regexp.MustCompile(`first move the pool with the path (\S+),`)
	keepPosition = regexp.MustCompile(`in (\S+) is on kept disk .* leave it at position (\d)`)
)

// restart returns the command with which a rollout asks for a new machine that mounts a slot's disks, or "".
func restart(rollout *provisionrv1.RolloutStatus) string {
	for _, m := range rollout.GetMachines() {
		if advice := m.Failure.GetNext(); strings.Contains(advice, "the next machine mounts it") {
			return quoted.FindStringSubmatch(advice)[1]
		}
	}
	return ""
}

// correction returns the edit that a rollout asks for, or "".
func correction(rollout *provisionrv1.RolloutStatus) string {
	for _, m := range rollout.GetMachines() {
		text := m.Reason + " " + m.Failure.GetCause() + " " + m.Failure.GetNext()
		if match := keepPath.FindStringSubmatch(text); match != nil {
			return "remount " + path.Base(match[1]) + " " + match[1]
		}
		if strings.Contains(text, "set rollout.moveData to drain") {
			return "rollout.moveData: drain"
		}
		// An image that does not fit the architecture is accepted only while the provider cannot be asked.
		if strings.Contains(text, "there is no image") {
			return "image: null"
		}
		if match := keepPosition.FindStringSubmatch(text); match != nil {
			return "position " + path.Base(match[1]) + " " + match[2]
		}
	}
	return ""
}

// zeroDisks wipes the disks on which an agent found an unexpected file system, as the agent advises, unless the pool still needs their
// data.
func (w *walk) zeroDisks(p *pool) (did bool) {
	for _, m := range w.machinesOf(p.name) {
		d := m.foreign
		if d == nil || m.off || !m.status.Failed {
			continue
		}
		if w.isOnlyCopy(d) && filesystem(p.spec, d.label) != nil {
			continue
		}
		w.log("> zero %v of %s", d, m.slot)
		w.count("waits", "failing until a disk is zeroed")
		if v := w.slot(m.slot).volumes[d.label]; v.stamp == d.stamp {
			v.mayBeLost = true
		}
		maps.DeleteFunc(m.mounts, func(_ string, mounted *disk) bool { return mounted == d })
		d.label, d.stamp, d.rows, m.seen, did = "", 0, nil, nil, true
	}
	return did
}

func (w *walk) checkHalts() {
	for _, name := range pools {
		if w.Read().Pool(name).GetRollout().GetHalted() != "" {
			rollout, _ := w.advice(name)
			w.checkHaltReason(w.pools[name], rollout)
		}
	}
}

// checkBlockIsShown fails the test if a rollout promises to interrupt a machine whose disks have blocked that for a while.
func (w *walk) checkBlockIsShown(rollout *provisionrv1.RolloutStatus) {
	for _, m := range rollout.GetMachines() {
		blocked := m.Failure.GetSubject() == "disks" && time.Since(m.Failure.GetSince().AsTime()) > quietPeriod
		if blocked && strings.HasPrefix(rollout.Reason, m.Machine+" waits until it may be interrupted") {
			w.fail("a blocked rollout claims to progress", "%s", m.Failure.Cause)
		}
	}
}

// checkLossesWerePlanned fails the test if a machine's deletion waits for approval. The operator has approved every plan, so such a
// wait means that a plan did not list the loss.
func (w *walk) checkLossesWerePlanned(p *pool) {
	for m := range w.Read().MachinesOf(p.name) {
		// A slot that is repaired during a halted move gets the earlier configuration. It rightly does not move back without approval.
		if p.mayHalt && m.Spec.PoolGeneration > m.Status.ProvenGeneration && state.Served(m) {
			continue
		}
		for _, warning := range m.Status.Warnings {
			if strings.HasPrefix(warning.Cause, "nobody has approved") && !w.slot(m.Spec.Slot).needsApproval {
				w.fail("no plan foresaw a loss", "%s", warning.Cause)
			}
		}
	}
}

// checkHaltReason fails the test if a rollout is halted without a cause, or stays halted after its cause is gone.
func (w *walk) checkHaltReason(p *pool, rollout *provisionrv1.RolloutStatus) {
	if rollout.GetState() != "halted" {
		return
	}
	// A plan's warning about a slot that was scaled away still holds when autoscaling adds the slot again.
	slot, kind := rollout.Failure.GetSlot(), rollout.Failure.GetFailure().GetKind()
	if !p.mayHalt && !w.slot(slot).mayWait {
		w.fail("a rollout halts without cause", "%s", rollout.Reason)
	}
	if s := w.Read(); s.Recovering() || time.Since(s.Cluster().GetLastRecovery().GetEnded().AsTime()) < time.Minute {
		return // A restored cluster resumes no rollout until it has resumed itself.
	}
	// The halt may remain after a second fault in the same slot, because the servers may then suspect the change itself.
	status := w.Read().MachineNamed(slot).GetStatus()
	recovered := status.GetPhase() == provisionrv1.Phase_PHASE_READY && time.Since(status.Since.AsTime()) > time.Minute &&
		time.Since(w.holdChanged) > time.Minute
	if kind == provisionrv1.FailureKind_FAILURE_KIND_SILENT && recovered && status.Hold == nil && w.slot(slot).faults < 2 {
		w.fail("a halt outlasts its reason", "%s is ready: %s", slot, rollout.Reason)
	}
}

// attendRuns unblocks workflow runs: it cancels runs from before a restore, approves waiting runs, and resumes or skips paused ones.
func (w *walk) attendRuns(active []*provisionrv1.WorkflowRun) {
	for _, r := range active {
		if r.RestoredState != "" {
			w.count("waits", "restored until workflow cancel")
			must(r, w.steerRun("cancel", r.Metadata.Name))
		} else if verb := map[string]string{runstate.Waiting: "approve", runstate.Paused: "resume"}[r.State]; verb != "" {
			w.count("waits", r.State+" until workflow "+verb)
			if w.steerRun(verb, r.Metadata.Name) != nil {
				w.log("  skip: %v", w.steerRun("skip", r.Metadata.Name))
			}
		}
	}
}

func (w *walk) describe(pools []string, runs []*provisionrv1.WorkflowRun) (text string) {
	for _, name := range pools {
		rollout, commands := w.advice(name)
		text += fmt.Sprintf("%s is %s: %s; advised: %q", name, rollout.GetState(), rollout.GetReason(), commands)
	}
	for _, r := range runs {
		text += "; " + runstate.Describe(r.Metadata.Name, r.State, r.Reason)
	}
	w.log("%s", w.Describe())
	return text
}

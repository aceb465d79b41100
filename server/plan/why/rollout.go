package why

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

// States of a rollout.
const (
	RolloutDone        = "done"
	RolloutProgressing = "progressing"
	RolloutWaiting     = "waiting"
	RolloutPaused      = "paused"
	RolloutHalted      = "halted"
)

// States of a machine in a rollout.
const (
	machineProven   = "proven"
	machineTurn     = "turn"
	machineWaiting  = "waiting"
	machineChanging = "changing"
	machineHeld     = "held"
	machineFailing  = "failing"
)

// Rollout describes a rollout's progress, what blocks it, and what an operator can do.
func Rollout(snapshot *state.Snapshot, p *provisionrv1.Pool, now time.Time) *provisionrv1.RolloutStatus {
	return rolloutStatus(snapshot, p, rolloutHistories(snapshot), now)
}

// Rollouts describes the rollout of every pool that is not being deleted.
func Rollouts(snapshot *state.Snapshot, now time.Time) []*provisionrv1.RolloutStatus {
	return rolloutsOf(snapshot, now, func(*provisionrv1.Pool) bool { return true })
}

// RolloutsOfSecret returns the rollouts that have yet to bring a secret's value to all machines of their pools.
func RolloutsOfSecret(snapshot *state.Snapshot, name string, now time.Time) []*provisionrv1.RolloutStatus {
	return rolloutsOf(snapshot, now, func(p *provisionrv1.Pool) bool {
		current := snapshot.CurrentRevision(p)
		return !current.GetProven() && slices.Contains(state.ChangedSecrets(baseline(snapshot, current), current), name)
	})
}

// HaltedOrUnapproved returns the rollouts that may need a decision. It looks at no machine of the other pools.
func HaltedOrUnapproved(snapshot *state.Snapshot, now time.Time) []*provisionrv1.RolloutStatus {
	return rolloutsOf(snapshot, now, func(p *provisionrv1.Pool) bool { return p.GetRollout().GetHalted() != "" || unapproved(p) })
}

// rolloutsOf describes the rollouts of the wanted pools, except those that are being deleted.
func rolloutsOf(snapshot *state.Snapshot, now time.Time, wanted func(*provisionrv1.Pool) bool) (rollouts []*provisionrv1.RolloutStatus) {
	histories := sync.OnceValue(func() map[string]rolloutHistory { return rolloutHistories(snapshot) })
	for p := range snapshot.Pools() {
		if p.GetMetadata().GetDeleted() == nil && wanted(p) {
			rollouts = append(rollouts, rolloutStatus(snapshot, p, histories(), now))
		}
	}
	return rollouts
}

func rolloutStatus(snapshot *state.Snapshot, p *provisionrv1.Pool, history map[string]rolloutHistory, now time.Time) *provisionrv1.RolloutStatus {
	name, generation := p.GetMetadata().GetName(), p.GetMetadata().GetGeneration()
	present := snapshot.Revision(name, generation)
	out := &provisionrv1.RolloutStatus{
		Pool: name, Generation: generation, Since: present.GetAt(), Caller: present.GetCaller(),
		Settled: state.Wanted(p, nil), Size: p.GetSpec().GetSize(), Version: snapshot.Version(),
		Proven: snapshot.LastProven(name, 0).GetGeneration(), Outcome: poolview.Outcome(snapshot, p, generation), Undo: present.GetUndo(),
	}
	out.Changes = changesBetween(baseline(snapshot, snapshot.CurrentRevision(p)), snapshot.CurrentRevision(p))
	view, failing := poolview.Of(snapshot, p), map[string]*provisionrv1.RolloutMachine{}
	out.Available, out.Failure, out.Move = uint32(view.Available), out.Outcome.GetFailure(), poolview.Move(snapshot, p)
	for slot := range view.Slots() {
		if slot.Holder == nil {
			continue
		}
		next := replace.Of(snapshot, slot.Holder, now)
		line := machineInRollout(snapshot, p, slot, interruption(slot.Holder, next), now)
		if line.State == machineChanging && slot.Turn == nil && slot.StartsUntil(p, now) != nil && slot.Proven != 0 {
			// The time counts from the wave, not from the first failure. If it has passed, the leader has allowed more, as after a hold.
			if end := history[name].waveDeadline(p); end.After(now) && end.Before(line.Deadline.AsTime()) {
				line.Deadline = timestamppb.New(end)
			}
		}
		addMove(line, snapshot, p, slot, next)
		out.Machines = append(out.Machines, line)
		if line.State == machineProven && state.Stays(p, slot.Index) {
			out.Done++
		}
		if line.State == machineFailing {
			failing[slot.Name] = line
		}
	}
	e := explainer{RolloutStatus: out, snapshot: snapshot, pool: p, paused: snapshot.Cluster().GetPaused(), history: history[name], all: history[""]}
	for _, slot := range view.WorstFirst() {
		if e.broken = failing[slot.Name]; e.broken != nil {
			out.Failure = cmp.Or(out.Failure, findings.OnSlot(slot.Name, slot.Failure))
			e.replacing, e.brokenServes = replacingCosts(snapshot, slot.Holder), slot.Mismatched
			break
		}
	}
	for slot := range view.Slots() {
		if slot.HeldByHand() && (e.held.Hold == nil || !slot.UpToDate) {
			e.held = slot
		}
	}
	if p.GetRollout().GetHalted() != "" && !present.GetProven() {
		e.back = snapshot.RollbackTarget(p).GetGeneration()
	}
	e.explain(view.Conditions(now))
	addRuns(out, snapshot, now)
	if i := slices.IndexFunc(out.Machines, needsHelp); i >= 0 {
		e.remedy("ends the wait of "+out.Machines[i].GetMachine(), "%s", out.Machines[i].GetFailure().GetCommand())
	}
	for _, secret := range slices.Sorted(maps.Keys(present.GetSecrets())) {
		e.remedy(fmt.Sprintf("rolls out a value; until then the pool keeps revision %d of it", present.GetSecrets()[secret]), "provisionr secret set %s", secret)
	}
	if present.GetNetwork() != nil {
		e.remedy("rolls out the network's settings; until then the pool keeps earlier ones", "provisionr apply -f NETWORK.yaml")
	}
	return out
}

// needsHelp reports whether a machine waits for something outside it that a command brings about.
func needsHelp(m *provisionrv1.RolloutMachine) bool {
	return m.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_BLOCKED && m.GetFailure().GetCommand() != ""
}

// baseline returns what a pool's current revision is a change from: the last earlier one that was proven, or else the oldest.
func baseline(snapshot *state.Snapshot, current *provisionrv1.Revision) *provisionrv1.Revision {
	return cmp.Or(snapshot.LastProven(current.GetPool(), current.GetGeneration()), snapshot.Revision(current.GetPool(), 1), current)
}

// machineInRollout returns one machine's state in a rollout.
func machineInRollout(snapshot *state.Snapshot, p *provisionrv1.Pool, slot poolview.Slot, interrupts string, now time.Time) *provisionrv1.RolloutMachine {
	m, s, generation := slot.Holder, slot.Holder.GetStatus(), p.GetMetadata().GetGeneration()
	out := &provisionrv1.RolloutMachine{
		Machine: slot.Name, Id: m.GetMetadata().GetName(), Wanted: slot.Wanted, Proven: s.GetProvenGeneration(), Since: s.GetSince(),
		Failure: slot.Failure, Deadline: poolview.TurnDeadline(p, slot.Turn),
	}
	said := cmp.Or(findings.Line(slot.Failure), s.GetAgent().GetMessage())
	starting := slot.StartsUntil(p, now)
	switch {
	case slot.HeldByHand() && slot.UpToDate && interrupts == "":
		out.State, out.Reason, out.Since = machineProven, findings.Held(slot.Hold), s.GetProvenAt()
	case slot.HeldByHand():
		out.State, out.Reason, out.Since, out.Deadline = machineHeld, findings.Held(slot.Hold), slot.Hold.GetSince(), nil
	case slot.Hold != nil:
		out.State, out.Reason, out.Since, out.Deadline = machineTurn, findings.Held(slot.Hold), slot.Turn.GetSince(), nil
	case findings.Audits(slot.Failure):
		out.State, out.Reason = machineWaiting, slot.Failure.GetCause()
	case slot.Down && starting == nil:
		out.State, out.Reason = machineFailing, s.GetReason()
	case s.GetPhase() == provisionrv1.Phase_PHASE_DRAINING && s.GetAgent().GetFailed():
		// A drain stops services on purpose, and may keep the agent from starting them again.
		out.State, out.Reason = machineChanging, "it is draining: "+cmp.Or(poolview.LastBackupHint(snapshot, m), snapshot.DrainHint(m), s.GetReason())
	case s.GetAgent().GetFailed(), poolview.SeverityOf(slot.Failure) == poolview.Final:
		out.State, out.Reason, out.Since = machineFailing, said, slot.Failure.GetSince()
	case slot.Turn != nil:
		out.State, out.Reason, out.Since = machineTurn, slot.Turn.GetReason(), slot.Turn.GetSince()
	case starting != nil:
		out.State, out.Reason, out.Since, out.Deadline = machineChanging, said, slot.Failure.GetSince(), starting
	case s.GetReboot() != nil:
		out.State, out.Reason, out.Since, out.Deadline = machineTurn, "rebooting: "+s.GetReboot().GetReason(), s.GetReboot().GetSince(), s.GetReboot().GetDeadline()
	case !slot.Ready:
		out.State, out.Reason, out.Deadline = machineChanging, "it is "+state.PhaseName(s.GetPhase()), s.GetDeadline()
		if said := cmp.Or(poolview.LastBackupHint(snapshot, m), snapshot.DrainHint(m), said, s.GetReason()); said != "" {
			out.Reason += ": " + said
		}
	case interrupts != "":
		out.State, out.Reason, out.Since = machineWaiting, interrupts, nil
	case slot.Wanted != generation:
		out.State, out.Reason, out.Since = machineHeld, "it keeps its previous configuration for now", nil
	case slot.Unbalanced != nil:
		out.State, out.Reason, out.Since = machineChanging, "it is ready", slot.Unbalanced.GetSince()
	case !slot.UpToDate:
		out.State, out.Reason, out.Since = machineChanging, cmp.Or(said, "it is applying and checking the change"), p.GetRollout().GetSince()
	default:
		out.State, out.Since = machineProven, s.GetProvenAt()
	}
	if wait := poolview.BalancerWait(snapshot, m); wait != "" {
		out.Reason = strings.TrimPrefix(out.Reason+"; "+wait, "; ")
	}
	return out
}

// interruption returns why a machine needs a turn, or "".
func interruption(m *provisionrv1.Machine, r replace.Decision) string {
	if r.Cause != replace.None {
		return "replacement: " + r.Why
	}
	if waits := m.GetStatus().GetAgent().GetInterrupts(); len(waits) > 0 {
		return text.Few(waits)
	}
	return ""
}

// explainer picks the most relevant reason for a rollout's state, and its remedies.
type explainer struct {
	*provisionrv1.RolloutStatus
	snapshot *state.Snapshot
	pool     *provisionrv1.Pool
	// back is the generation to which a halted rollout can be rolled back, or 0.
	back uint64
	// broken is the machine that fails worst, or nil.
	broken *provisionrv1.RolloutMachine
	// replacing is what its replacement would cost.
	replacing string
	// brokenServes is set if it serves despite its failure. Replacing it is then no remedy, because the cause may lie outside it.
	brokenServes bool
	// held is a slot whose machine a person holds, or the zero Slot.
	held poolview.Slot
	// paused is the reason of the cluster-wide pause, if any.
	paused string
	// history summarizes the events about this pool; all summarizes those about all pools.
	history, all rolloutHistory
}

func (e *explainer) remedy(effect, command string, args ...any) {
	e.Remedies = append(e.Remedies, &provisionrv1.Remedy{Command: fmt.Sprintf(command, args...), Effect: effect})
}

func (e *explainer) is(state, reason string, since *timestamppb.Timestamp) {
	e.State, e.Reason, e.StateSince = state, reason, since
}

// in counts the machines that are in a state, and names the first.
func (e *explainer) in(state string) (n int, first *provisionrv1.RolloutMachine) {
	for _, m := range e.Machines {
		if m.GetState() == state {
			if n++; first == nil {
				first = m
			}
		}
	}
	return n, first
}

const untilResumed = "nothing until it is resumed, except that failed machines are repaired"

func (e *explainer) explain(conditions []*provisionrv1.Condition) {
	r, wait := e.pool.GetRollout(), e.pool.GetRollout().GetWait()
	_, turn := e.in(machineTurn)
	_, one := e.in(machineChanging)
	broken := e.broken
	waiting, waiter := e.in(machineWaiting)
	held, _ := e.in(machineHeld)
	settled, stalled := findings.Condition(conditions, poolview.Settled), findings.Condition(conditions, poolview.Stalled)
	// The rollout of a settled pool goes on for the machines that minSize excuses.
	whole := settled.GetStatus() && e.Done == e.Size
	lockFailure := e.snapshot.CurrentRevision(e.pool).GetLockFailure()
	switch {
	case r.GetHalted() != "":
		e.halted()
	case r.GetPaused() != "":
		e.is(RolloutPaused, r.GetPaused(), e.history.paused)
		e.Next = untilResumed
		e.remedy("continues the rollout", "provisionr rollout resume %s", e.Pool)
	case e.snapshot.Recovering() && !whole:
		e.is(RolloutPaused, state.RecoveryWait, e.snapshot.Cluster().GetRecovery().GetStarted())
		e.remedy("shows what differs from the snapshot, and asks", "provisionr cluster resume")
	case e.paused != "":
		e.is(RolloutPaused, "cluster-wide pause: "+e.paused, e.all.paused)
		e.Next = untilResumed
		e.remedy("ends the cluster-wide pause", "provisionr rollout resume --all")
	case whole:
		e.is(RolloutDone, "every machine has the latest change and has passed its proofs", nil)
	case stalled.GetReason() == provisionrv1.ConditionReason_CONDITION_REASON_LOSS_REFUSED:
		e.is(RolloutWaiting, stalled.GetMessage(), wait.GetSince())
		e.Next = "nothing is deleted until you act"
		e.remedy("allows the deletion", "%s", stalled.GetCommand())
	case e.snapshot.LockPending(e.pool) && lockFailure != "":
		e.is(RolloutWaiting, "the packages cannot be resolved: "+lockFailure, wait.GetSince())
		e.Next = "the servers keep trying, and no machine's packages change until they succeed"
		e.remedy("rolls out a corrected manifest", "provisionr apply -f FILE")
		if e.Proven != 0 {
			e.remedy("withdraws the change", "provisionr rollout undo %s", e.Pool)
		}
	case wait.GetKind() == provisionrv1.WaitKind_WAIT_KIND_WATCH && broken == nil:
		state := RolloutWaiting
		if wait.GetSlot() != "" {
			state = RolloutProgressing // It is part of proving the machine.
		}
		e.waits(state, wait)
	case wait.GetKind() == provisionrv1.WaitKind_WAIT_KIND_CHECKS && broken == nil:
		e.waits(RolloutWaiting, wait)
	case turn != nil:
		e.is(RolloutProgressing, fmt.Sprintf("%s is being interrupted: %s", turn.GetMachine(), turn.GetReason()), turn.GetSince())
		e.Next = "once it passes its proofs again, " + following(waiting+held)
		e.remedy("keeps further machines from being interrupted", "provisionr rollout pause %s", e.Pool)
	case broken != nil:
		e.is(RolloutWaiting, fmt.Sprintf("%s fails: %s", broken.GetMachine(), broken.GetReason()), broken.GetSince())
		e.Next = "the machine is repaired or replaced; then " + following(waiting+held)
		e.remedy("shows the details of the failing machine", "provisionr describe machine %s", broken.GetMachine())
		if broken.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_SILENT {
			e.Next = fmt.Sprintf("once the agent of %s is back or the machine is replaced, %s", broken.GetMachine(), following(waiting+held))
		} else if e.brokenServes {
			e.Next = fmt.Sprintf("%s keeps serving; once its proofs pass, %s", broken.GetMachine(), following(waiting+held))
		} else {
			e.remedy(e.replacing, "provisionr machine replace %s", broken.GetMachine())
		}
	case AwaitsApproval(e.pool, e.RolloutStatus):
		e.is(RolloutWaiting, fmt.Sprintf("the change works on %s and is waiting for approval", text.Count(int(e.Done), "machine")), e.provenLast())
		e.Asks = true
		e.Next = "nothing until you act"
		e.remedy("approves it for the remaining machines", "provisionr rollout resume %s", e.Pool)
		e.remedy("leaves the remaining machines unchanged", "provisionr rollout abort %s", e.Pool)
	case one != nil:
		e.is(RolloutProgressing, fmt.Sprintf("%s: %s", one.GetMachine(), one.GetReason()), one.GetSince())
		e.Next = "once it passes its proofs, " + following(waiting+held)
		if m := e.snapshot.Machine(one.GetId()); findings.Leaves(m) {
			e.Next = afterLeaving(e.pool, m)
		}
	case e.held.Hold != nil && (wait.GetSlot() == e.held.Name || wait == nil && !e.held.UpToDate):
		e.is(RolloutWaiting, e.held.Name+" is "+findings.Held(e.held.Hold), e.held.Hold.GetSince())
		e.Next = "the rollout continues when the hold ends"
		e.Remedies = append(e.Remedies, findings.HoldRemedy(e.held.Name, e.held.Hold))
	case wait != nil:
		e.waits(RolloutWaiting, wait)
	case findings.Audits(waiter.GetFailure()):
		e.is(RolloutWaiting, waiter.GetMachine()+": "+waiter.GetReason()+"; meanwhile, apply with --no-wait", waiter.GetSince())
		e.Next = "nothing until you act"
		e.Remedies = append(e.Remedies, findings.AuditRemedies(waiter.GetMachine())...)
	case waiter != nil:
		e.is(RolloutProgressing, fmt.Sprintf("%s waits until it may be interrupted: %s", waiter.GetMachine(), waiter.GetReason()), nil)
		e.Next = "that happens as soon as the pool's safety, checks and windows allow"
	case e.Done == e.Size:
		e.is(RolloutProgressing, settled.GetMessage(), nil)
		e.Next = "the rollout ends once that has changed"
	default:
		e.is(RolloutProgressing, fmt.Sprintf("%d of %d machines have the change", e.Done, e.Size), nil)
		e.Next = "the next machine follows in a moment"
	}
}

// AwaitsApproval reports whether the rollout is waiting for approval: the first wave is proven, or no machine has served that could be one.
func AwaitsApproval(p *provisionrv1.Pool, r *provisionrv1.RolloutStatus) bool {
	if !unapproved(p) {
		return false
	}
	underWay := slices.ContainsFunc(r.Machines, func(m *provisionrv1.RolloutMachine) bool {
		return m.GetWanted() == r.Generation && m.GetState() != machineProven
	})
	served := slices.ContainsFunc(r.Machines, func(m *provisionrv1.RolloutMachine) bool { return m.GetProven() != 0 })
	// r.Done leaves out a first wave that is being scaled away.
	proven := slices.ContainsFunc(r.Machines, func(m *provisionrv1.RolloutMachine) bool { return m.GetState() == machineProven })
	return !underWay && (proven || !served)
}

// unapproved reports whether a pool's generation needs an approval to reach all machines.
func unapproved(p *provisionrv1.Pool) bool {
	generation := p.GetMetadata().GetGeneration()
	return p.GetSpec().GetRollout().GetPause() && state.Wanted(p, nil) != generation && p.GetRollout().GetApproved() != generation
}

// waits explains a rollout by the reason that the leader has published.
func (e *explainer) waits(is string, wait *provisionrv1.RolloutWait) {
	e.is(is, wait.GetMessage(), wait.GetSince())
	e.Next = "the rollout continues automatically"
	if wait.GetUntil() != nil {
		e.Next += " at " + state.Moment(wait.GetUntil().AsTime())
	}
}

// provenLast returns when the current generation was last proven on a machine.
func (e *explainer) provenLast() *timestamppb.Timestamp {
	var last *timestamppb.Timestamp
	for _, m := range e.Machines {
		if m.GetState() == machineProven && (last == nil || m.GetSince().AsTime().After(last.AsTime())) {
			last = m.GetSince()
		}
	}
	return last
}

// afterLeaving says what happens next to a machine that is leaving.
func afterLeaving(p *provisionrv1.Pool, m *provisionrv1.Machine) string {
	next := "it is deleted"
	if state.Stays(p, m.GetSpec().GetIndex()) {
		next = "it is replaced"
	}
	if p.GetSpec().GetJobs() != nil && m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DRAINING {
		next += ", after its job if it has one"
	}
	return next
}

func following(n int) string {
	if n == 0 {
		return "the rollout is done"
	}
	if n == 1 {
		return "1 more machine follows"
	}
	return fmt.Sprintf("%d more machines follow, as many at a time as the pool's safety allows", n)
}

// halted explains a halted rollout.
func (e *explainer) halted() {
	e.is(RolloutHalted, e.pool.GetRollout().GetHalted(), e.history.halted)
	e.Next = untilResumed
	var others []string
	for _, m := range e.Machines {
		if m.GetState() == machineHeld || m.GetState() == machineWaiting {
			others = append(others, m.GetMachine())
		}
	}
	if others != nil {
		e.Next = "nothing until you act: " + text.Few(others) + " will stay unchanged"
	}
	if e.back != 0 {
		e.remedy(fmt.Sprintf("rolls back to the last configuration that worked (generation %d)", e.back), "provisionr rollout undo %s", e.Pool)
	}
	e.remedy("applies a corrected manifest, failing machines first", "provisionr apply -f FILE")
	if e.paused != "" {
		e.remedy("ends the cluster-wide pause, which also holds repairs back", "provisionr rollout resume --all")
	}
	e.remedy("tries the same change again", "provisionr rollout resume %s", e.Pool)
	if e.broken != nil {
		e.remedy("shows the details of the failing machine", "provisionr describe machine %s", e.broken.GetMachine())
	}
}

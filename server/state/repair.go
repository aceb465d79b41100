package state

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// LevelRepairRecord is the feature level from which a silent machine has a stored repair record.
const LevelRepairRecord = 9

// RepairOf returns the repair record of an unreachable machine, or nil. Below [LevelRepairRecord] none is stored, so the result then has
// only the cause and the times, which the machine's failure and deadline give.
func RepairOf(m *provisionrv1.Machine) *provisionrv1.Repair {
	status := m.GetStatus()
	if status.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE {
		return nil
	}
	if r := status.GetRepair(); r != nil {
		return r
	}
	r := &provisionrv1.Repair{Cause: findings.RepairCause(findings.InstanceState(m)), Due: status.GetDeadline()}
	if f := status.GetFailure(); f.GetKind() == provisionrv1.FailureKind_FAILURE_KIND_SILENT {
		r.Since = f.GetSince()
	}
	return r
}

// WithRepair returns m with the parts of its failure that are derived from its repair record: since when the agent is silent, the
// instance's state, and what happens next. m may be nil.
func WithRepair(m *provisionrv1.Machine) *provisionrv1.Machine {
	status := m.GetStatus()
	if status.GetRepair() == nil || status.GetFailure() == nil {
		return m
	}
	m = ShallowCopy(m)
	m.Status = ShallowCopy(status)
	m.Status.Failure = ExplainRepair(m, status.GetFailure(), status.GetRepair())
	return m
}

// ExplainRepair returns a copy of m's failure f, with the parts that are derived from r.
func ExplainRepair(m *provisionrv1.Machine, f *provisionrv1.Failure, r *provisionrv1.Repair) *provisionrv1.Failure {
	f = ShallowCopy(f)
	f.Since, f.InstanceState, f.Next = r.GetSince(), findings.InstanceStateOf(r.GetCause()), describeRepair(m, r)
	return f
}

// describeRepair returns a message that says what will happen to a silent machine and when, which data is lost, and how to prevent it.
func describeRepair(m *provisionrv1.Machine, r *provisionrv1.Repair) string {
	loss := findings.RepairLoss(r)
	switch {
	case r.GetStep() == provisionrv1.Repair_STEP_UNSPECIFIED:
		return "it stays as it is until its agent is back"
	case r.GetBlockedBy() != "":
		return describeBlockedRepair(r, loss)
	}
	restart, due := m.GetStatus().GetRestart(), r.GetDue().AsTime()
	replaced := fmt.Sprintf("it is replaced at %s and %s", Moment(due), loss)
	pause := fmt.Sprintf("; `provisionr rollout pause %s` holds that", m.GetSpec().GetPool())
	switch step := r.GetStep(); {
	case step == provisionrv1.Repair_STEP_RESTART:
		restarted := "it is restarted"
		if restart != nil {
			restarted = "the provider has not confirmed a restart, so it is kept, and that is tried again"
		}
		then := fmt.Sprintf("it is replaced at %s and %s", Moment(due.Add(r.GetReplaceAfter().AsDuration())), loss)
		if r.GetHasOnlyCopy() {
			then = "its replacement waits for your approval"
		}
		return fmt.Sprintf("%s at %s; if that does not bring its agent back, %s%s", restarted, Moment(due), then, pause)
	case step == provisionrv1.Repair_STEP_START:
		return fmt.Sprintf("it is being started; if it still does not start at %s, it is replaced and %s%s", Moment(due), loss, pause)
	case step == provisionrv1.Repair_STEP_AWAIT_START:
		return "its provider cannot start machines; unless you switch it on, " + replaced + pause
	case r.GetExpected():
		return fmt.Sprintf("it is replaced at %s, within safety.maxUnavailable, and %s; safety.repairDisabled in its pool prevents that",
			Moment(due), loss)
	case r.GetCause() == provisionrv1.Repair_CAUSE_STOPPED && Served(m):
		return replaced + ", because its pool does not set safety.whenStopped to start" + pause
	case r.GetCause() == provisionrv1.Repair_CAUSE_SILENT && restart.GetAccepted():
		return fmt.Sprintf("it was restarted at %s; unless its agent is back, %s%s", Moment(restart.GetSince().AsTime()), replaced, pause)
	}
	return replaced + pause
}

// describeBlockedRepair returns a message that says what does not happen to a silent machine, and why.
func describeBlockedRepair(r *provisionrv1.Repair, loss string) string {
	waits := "it is not replaced"
	switch r.GetStep() {
	case provisionrv1.Repair_STEP_RESTART:
		waits = "it is neither restarted nor replaced"
	case provisionrv1.Repair_STEP_START:
		waits = "it is being started, and is not replaced"
	case provisionrv1.Repair_STEP_AWAIT_START:
		waits = "it is neither started nor replaced"
	}
	return fmt.Sprintf("%s for now: %s; if it is replaced, %s", waits, r.GetBlockedBy(), loss)
}

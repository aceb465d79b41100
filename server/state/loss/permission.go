package loss

import (
	"cmp"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replace"
)

// None means that nothing permits a deletion.
const None = provisionrv1.Permission_PERMISSION_UNSPECIFIED

// Permission returns the reason for which a machine may be deleted, or [None]. The servers delete no machine without such a reason: for
// example a user's command, an approved plan, or a setting of the pool such as automatic repair.
//
// A user's decision takes precedence over the pool's settings, so that it is not reported as an automatic deletion.
func (l Loss) Permission(s *state.Snapshot, now time.Time) provisionrv1.Permission {
	pool, status := s.Pool(l.Pool), l.Machine.GetStatus()
	switch poolDeleted := pool == nil || pool.GetMetadata().GetDeleted() != nil; {
	case l.isUnused(s):
		return provisionrv1.Permission_PERMISSION_UNUSED
	case poolDeleted && pool.GetFleet().GetExpired():
		return provisionrv1.Permission_PERMISSION_LIFETIME
	case poolDeleted, l.Machine.GetMetadata().GetDeleted() != nil:
		return provisionrv1.Permission_PERMISSION_COMMAND
	// Whoever approved a replacement expected the data to pass to the successor. Only a shrink has accepted its loss.
	case SilentWithOnlyCopy(s, l.Machine):
		if l.Surplus {
			return l.consent(s, pool)
		}
		return None
	case status.GetReplace() != "":
		return provisionrv1.Permission_PERMISSION_COMMAND
	}
	if permission := l.consent(s, pool); permission != None {
		return permission
	}
	return l.automaticPermission(s, pool, now)
}

// isUnused reports whether the machine has never been ready, so that no clients or data depend on it. If it may have taken writes all the
// same, it counts as unused only for a change of its pool or a person's command.
func (l Loss) isUnused(s *state.Snapshot) bool {
	if state.Served(l.Machine) || l.Machine.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
		return false
	}
	return l.Surplus || l.Decision.Cause != replace.None || !HasOnlyCopy(s, l.Machine)
}

// consent returns the permission under which a change of the pool approved every kind of this loss, or [None]. It accepts approvals
// from the newest generation and from the machine's target generation.
func (l Loss) consent(s *state.Snapshot, pool *provisionrv1.Pool) (permission provisionrv1.Permission) {
	newest, reached := s.CurrentRevision(pool), s.CurrentRevision(s.PoolAt(pool, state.Wanted(pool, l.Machine)))
	// The machine is beyond the pool's size. safety.protect forbids its deletion even if that was approved.
	if l.Surplus {
		if state.Protected(pool) {
			return None
		}
		reached = newest // A new size does not wait for the waves.
	}
	for _, kind := range l.Kinds() {
		if permission = cmp.Or(consentIn(s, newest, kind, l.Machine), consentIn(s, reached, kind, l.Machine)); permission == None {
			return None
		}
	}
	return permission
}

// automaticPermission returns the setting or workflow that lets Provisionr delete the machine without an operator, or [None].
func (l Loss) automaticPermission(s *state.Snapshot, pool *provisionrv1.Pool, now time.Time) provisionrv1.Permission {
	status, safety := l.Machine.GetStatus(), pool.GetSpec().GetSafety()
	repairIsDue := status.GetPhase() == provisionrv1.Phase_PHASE_UNREACHABLE && !status.GetDeadline().AsTime().After(now)
	// Holds and a recovery only postpone a deletion that is permitted. A pause withdraws the permission.
	mayRepair := !safety.GetRepairDisabled() && !brake.On(s, pool, nil).Against(brake.ReplaceLost).Has(brake.Pauses)
	switch end := PlannedEnd(pool, l.Machine, findings.InstanceState(l.Machine), now); {
	case end != None:
		return end
	case provider.Reclaims(status.GetNotice()), l.Decision.Announced != "":
		return provisionrv1.Permission_PERMISSION_NOTICE
	case state.Spent(pool, l.Machine):
		return provisionrv1.Permission_PERMISSION_JOB
	case l.Decision.Cause == replace.Aged:
		return provisionrv1.Permission_PERMISSION_LIFETIME
	case repairIsDue && mayRepair && !status.GetRepair().GetAnswers():
		return provisionrv1.Permission_PERMISSION_REPAIR
	case s.Works()[l.Machine.GetMetadata().GetName()].Action == "replace":
		return provisionrv1.Permission_PERMISSION_WORKFLOW
	case l.Decision.BackToSpot:
		return provisionrv1.Permission_PERMISSION_SPOT
	}
	return None
}

// PlannedEnd returns the permission to delete a machine that has stopped for an expected reason, or [None]: its provider has reclaimed
// it, or it exists for only one job. Pausing the pool does not prevent such a deletion. instanceState is the state that the provider
// reports, or "" if the instance is running.
func PlannedEnd(pool *provisionrv1.Pool, m *provisionrv1.Machine, instanceState string, now time.Time) provisionrv1.Permission {
	switch notice := m.GetStatus().GetNotice(); {
	// The instance is still running.
	case instanceState == "":
	case provider.TakesAway(notice) && !notice.GetAt().AsTime().After(now):
		return provisionrv1.Permission_PERMISSION_NOTICE
	case m.GetStatus().GetLaunch().GetChoice().GetSpot() && instanceState == findings.InstanceUnlisted:
		return provisionrv1.Permission_PERMISSION_NOTICE // A spot instance has vanished, and its notice may have been missed.
	// The pool's machines exist for one job each, and the pool does not ask to start stopped machines again.
	case len(pool.GetSpec().GetJobs().GetDone()) > 0 && pool.GetSpec().GetSafety().GetWhenStopped() != "start":
		return provisionrv1.Permission_PERMISSION_JOB
	}
	return None
}

// Wait returns why a machine that its pool would remove or replace must wait for approval. It returns nil if the machine is still
// wanted, or may be deleted. If only its silence is in the way, its repair record says so instead.
func (l Loss) Wait(s *state.Snapshot, now time.Time) *provisionrv1.Failure {
	if len(l.Kinds()) == 0 || findings.Leaves(l.Machine) || !l.Surplus && SilentWithOnlyCopy(s, l.Machine) {
		return nil
	}
	return l.Refusal(s, l.Permission(s, now))
}

// AwaitsRemoval reports whether a machine is beyond its pool's size, but remains because its deletion is not permitted.
func AwaitsRemoval(s *state.Snapshot, m *provisionrv1.Machine, now time.Time) bool {
	l := Recorded(s, m, now)
	return l.Surplus && l.Wait(s, now) != nil
}

const refusalSubject = "deletion"

// IsRefusal reports whether a machine's warning comes from [Loss.Refusal].
func IsRefusal(warning *provisionrv1.Failure) bool { return warning.GetSubject() == refusalSubject }

// Refusal returns why a deletion is blocked, and the command that unblocks it. It returns nil if the permission suffices.
func (l Loss) Refusal(s *state.Snapshot, permission provisionrv1.Permission) *provisionrv1.Failure {
	protected := state.Protected(s.Pool(l.Pool))
	isProtectedDisk := protected && l.Disk != ""
	permitted := permission != None && !isProtectedDisk
	if permitted {
		return nil
	}
	f := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Subject: refusalSubject}
	switch {
	case l.Disk != "":
		f.Cause = fmt.Sprintf("disk %s of %s is not deleted, because pool %s has safety.protect", l.Disk, l.Name, l.Pool)
		f.Command = "provisionr unprotect " + l.Pool
	case l.Surplus && protected:
		f.Cause = fmt.Sprintf("%s was scaled away, but is not deleted, because pool %s has safety.protect", l.Name, l.Pool)
		f.Cause += "; to keep it, scale the pool up again"
		f.Command = "provisionr unprotect " + l.Pool
	case l.Surplus:
		f.Cause = "nobody has approved that " + l.String()
		f.Command = "provisionr machine remove " + l.Name
	default:
		f.Cause = "nobody has approved that " + l.String() + l.Decision.Surprises()
		f.Command = "provisionr machine replace " + l.Name
	}
	f.Next = "it stays until you run `" + f.Command + "`"
	return f
}

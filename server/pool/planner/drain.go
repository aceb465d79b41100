package planner

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	// maxDrain caps how long a machine keeps running for clients that have cached its address. Normally it waits one DNS TTL.
	maxDrain   = time.Minute
	defaultTTL = 30
	// defaultLeaveWithin is the default of rollout.leaveWithin.
	defaultLeaveWithin = 5 * time.Minute
)

// exitPhase returns the next phase of a machine that is being removed: draining, in which it is out of service but keeps running until
// its clients and jobs are done, or terminating, in which it is deleted. The machine drains if it still serves although it is degraded,
// could be running a job, could have data that the setting rollout.mustDrain protects, or needs a last backup.
func (p *planner) exitPhase(ps *poolState, m *provisionrv1.Machine) provisionrv1.Phase {
	// The records of release 0.1.0 lack the field that state.Served reads, so check the phase as well.
	phase := m.GetStatus().GetPhase()
	mayHaveData := state.Served(m) || phase == ready || phase == degraded
	mustDrainData := mayHaveData && p.Snapshot.MustDrain(ps.pool)
	hasClients := phase == degraded && poolview.Serves(m)
	if hasClients || mayRunJob(ps.pool, m) || mustDrainData || poolview.GetsLastBackup(p.Snapshot, m) {
		return draining
	}
	return terminating
}

// removeMachine plans to remove a machine because the pool has shrunk or the machine is being replaced. A serving machine drains first,
// because clients may have cached its address: every pool has at least one shared DNS name. If inTurn is true, the removal must fit the
// pool's disruption budget.
func (p *planner) removeMachine(ps *poolState, m *provisionrv1.Machine, why string, inTurn bool) {
	to := p.exitPhase(ps, m)
	if m.GetStatus().GetPhase() == ready || m.GetStatus().GetStillServes() {
		to = draining
	}
	set := SetPhase(m, to, why, time.Time{})
	set.InTurn = inTurn
	p.setPhase(set)
}

// drain terminates a draining machine once neither clients nor other members depend on it.
func (p *planner) drain(ps *poolState, m *provisionrv1.Machine) {
	s := ps.slots[m.GetSpec().GetIndex()]
	// A machine stops its services for a move only once it has drained. A workflow or command that is added later must not prolong that.
	stoppedForMove := s.awaitsReplacement(m) && m.GetStatus().GetStandby() != nil
	switch {
	case !stoppedForMove && !p.advanceDrain(ps, m, m.GetStatus().GetSince().AsTime()):
		p.showStuckDrain(ps, m)
	case ps.needsReconfiguration(m) && !ps.allUpToDate(p): // Wait for the remaining members.
	case !p.jobEnded(ps, m): // Wait for the running job.
	// The slot is moving, so the machine stays until its replacement takes over. advanceMove continues from s.drained, unless the copy
	// is aborted.
	case s.awaitsReplacement(m) && !p.diedDraining(ps, m):
		s.drained = !p.planAbortCopy(ps, s)
	default:
		p.move(m, terminating, m.GetStatus().GetReason(), time.Time{})
	}
}

// showStuckDrain asks for a person if a machine must drain (rollout.mustDrain) and waits for a workflow that is getting nowhere: its run
// has failed, or leaveWithin has passed and the run is paused or never started, or the machine's agent is away.
// It withdraws the request when that has changed.
func (p *planner) showStuckDrain(ps *poolState, m *provisionrv1.Machine) {
	id, status, d := m.GetMetadata().GetName(), m.GetStatus(), storedDiagnosis(m)
	// Keep any other failure, such as the provider's notice that it takes the machine away, which ends the wait too.
	if d.failure != nil && d.failure.GetSubject() != findings.DrainSubject {
		return
	}
	d.failure = nil
	workflow, run := p.Snapshot.PendingDrain(m)
	overdueAt := p.readyToLeave(m, status.GetSince().AsTime()).Add(leaveWithin(ps.pool.GetSpec().GetRollout()))
	if run.GetEnded() != nil {
		overdueAt = run.GetEnded().AsTime()
	}
	progresses := (run.GetState() == runstate.Running || run.GetState() == runstate.Waiting) && p.Presence[id].Connected
	if workflow != "" && !progresses && p.Snapshot.MustDrain(ps.pool) && p.due(overdueAt) {
		d.failure = &provisionrv1.Failure{
			Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Subject: findings.DrainSubject, Since: timestamppb.New(overdueAt),
			Cause: p.Snapshot.DrainHint(m), Next: "make the workflow succeed, or delete the machine without it",
			Command: "provisionr delete machine " + id,
		}
	}
	p.storeDiagnosis(m, d)
}

// needsReconfiguration reports whether the remaining members must be reconfigured before this machine is removed.
func (ps *poolState) needsReconfiguration(m *provisionrv1.Machine) bool {
	return !state.IsMember(ps.pool, m.GetSpec().GetIndex()) && ps.pool.GetSpec().GetRollout().GetMembersAtOnce() > 0
}

// advanceDrain reports whether a machine has drained, and plans the beforeLeaving command when it is due.
func (p *planner) advanceDrain(ps *poolState, m *provisionrv1.Machine, since time.Time) bool {
	if p.staysForLastBackup(ps, m) && p.due(p.readyToLeave(m, since)) {
		p.beginLastBackup(ps, m)
	}
	done, runCommand := p.drained(ps, m, since)
	if runCommand {
		deadline := p.readyToLeave(m, since).Add(leaveWithin(ps.pool.GetSpec().GetRollout()))
		p.add(Action{Op: Leave, Pool: ps.name, Machine: m.GetMetadata().GetName(), Since: timestamppb.New(since), Deadline: deadline})
	}
	return done
}

// drained reports whether a machine that began draining at since may stop: it has left its load balancers, its DNS records have
// expired, and its beforeLeaving command and workflows have finished or timed out.
//
// runCommand is true if beforeLeaving should run now. It normally runs after the DNS records have expired. A spot machine that the
// provider is reclaiming does not wait for that, because it may not live that long.
func (p *planner) drained(ps *poolState, m *provisionrv1.Machine, since time.Time) (done, runCommand bool) {
	if !p.due(poolview.DrainedAt(p.Snapshot, m, since)) || p.staysForLastBackup(ps, m) {
		return false, false
	}
	clientsGoneAt := p.readyToLeave(m, since)
	expired := p.due(clientsGoneAt)
	if !expired && !p.reclaimed(m) {
		return false, false
	}
	id, policy := m.GetMetadata().GetName(), ps.pool.GetSpec().GetRollout()
	// The command is needed if there is one, it has not succeeded during this drain (Left), and leaveWithin has not passed.
	runCommand = len(policy.GetBeforeLeaving()) > 0 && !p.memoryOf(id).Left.After(since) && !p.due(clientsGoneAt.Add(leaveWithin(policy)))
	// Wait for the drain's workflows until leaveWithin has passed, or without limit if the pool must drain.
	if m.GetStatus().GetPhase() == draining && (p.Snapshot.MustDrain(ps.pool) || !p.due(clientsGoneAt.Add(leaveWithin(policy)))) {
		if workflow, _ := p.Snapshot.PendingDrain(m); workflow != "" {
			return false, runCommand && p.reclaimed(m) // Otherwise the command follows the workflows.
		}
	}
	return expired && !runCommand, runCommand
}

// readyToLeave returns when the clients of a machine that began draining at since have left it, or when its last backup ended if that is
// later. rollout.leaveWithin counts from then.
func (p *planner) readyToLeave(m *provisionrv1.Machine, since time.Time) time.Time {
	unused := later(p.cachesExpire(m, since), poolview.DrainedAt(p.Snapshot, m, since))
	return later(unused, m.GetStatus().GetLastBackup().GetEnded().AsTime())
}

// cachesExpire returns when the last cached DNS answer expires for a machine that left its pool's names at since.
func (p *planner) cachesExpire(m *provisionrv1.Machine, since time.Time) time.Time {
	return since.Add(p.cacheTime(m))
}

// cacheTime returns how long clients may use a machine after it has left its pool's names.
func (p *planner) cacheTime(m *provisionrv1.Machine) time.Duration {
	spec := p.Snapshot.Pool(m.GetSpec().GetPool()).GetSpec()
	if spec.GetJobs() != nil && len(spec.GetAliases())+len(spec.GetEndpoints())+len(spec.GetRoles()) == 0 {
		return 0 // Workers fetch their jobs, and would take new ones while they wait.
	}
	if p.stopsWithoutWaiting(m) {
		return 0
	}
	ttl := cmp.Or(p.Snapshot.Zone(m.GetSpec().GetZone()).GetSpec().GetTtl(), defaultTTL)
	return min(time.Duration(ttl)*time.Second, maxDrain)
}

func leaveWithin(policy *provisionrv1.RolloutPolicy) time.Duration {
	return orDefault(policy.GetLeaveWithin(), defaultLeaveWithin)
}

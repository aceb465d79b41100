package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/change"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// surveyFresh is how long after a survey its idle machines may be interrupted. Later they wait for the next one.
	surveyFresh = 2 * time.Second
	// minPolling is the shortest pause between two surveys, or two scaling decisions, of a pool.
	minPolling = time.Second
	// maxJobRecords bounds the machines in one log command.
	maxJobRecords = 500
)

// JobSurvey is the result of running a pool's jobs commands on all its machines.
type JobSurvey struct {
	Started, Ended time.Time
	// Idle marks the machines that were running no job, by id.
	Idle map[string]bool
}

// takesJobs reports whether a machine is far enough set up for the jobs commands to be meaningful, and is not being terminated.
func takesJobs(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	s := m.GetStatus()
	return pool.GetSpec().GetJobs() != nil && s.GetPhase() >= converging && s.GetPhase() <= draining &&
		(state.Served(m) || s.GetAgent().GetConverged() || s.GetJob() != nil)
}

// spent reports whether a machine has served its only job.
func spent(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	return len(pool.GetSpec().GetJobs().GetDone()) > 0 && m.GetStatus().GetJob().GetState() == state.JobDone
}

// mayRunJob reports whether a machine could be running a job.
func mayRunJob(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	return takesJobs(pool, m) && !spent(pool, m)
}

// planSurvey plans to ask a pool's machines about their jobs, or to clear records that no longer apply.
func (p *planner) planSurvey(pool *provisionrv1.Pool, machines []*provisionrv1.Machine) {
	name, every := pool.GetMetadata().GetName(), max(minPolling, pool.GetSpec().GetJobs().GetEvery().AsDuration())
	relevant := func(m *provisionrv1.Machine) bool { return takesJobs(pool, m) || m.GetStatus().GetJob() != nil }
	if slices.ContainsFunc(machines, relevant) && p.due(p.Surveys[name].Ended.Add(every)) {
		p.add(Action{Op: Survey, Pool: name})
	}
}

// seenIdle reports whether a survey that started after the given time has just found the machine idle. The stored job state is too
// old to decide this.
func (p *planner) seenIdle(m *provisionrv1.Machine, after time.Time) bool {
	survey := p.Surveys[m.GetSpec().GetPool()]
	return survey.Idle[m.GetMetadata().GetName()] && survey.Started.After(after) && p.now.Sub(survey.Ended) < surveyFresh
}

// awaitsSurvey reports whether a restart or reboot must wait until the machine is seen idle. A failing machine does not wait for that,
// because the change may be what lets it answer.
func (p *planner) awaitsSurvey(b *budget, m *provisionrv1.Machine, kind change.Kind) bool {
	return (kind == change.InPlace || kind == change.Reboot) && takesJobs(b.pool, m) && m.GetStatus().GetPhase() == ready && !p.seenIdle(m, time.Time{})
}

// jobEnded reports whether a draining machine has no job left to wait for. It must be seen idle after beforeLeaving has stopped it
// from taking new ones.
func (p *planner) jobEnded(b *budget, m *provisionrv1.Machine) bool {
	since := m.GetStatus().GetSince().AsTime()
	if !mayRunJob(b.pool, m) || p.seenIdle(m, later(since, p.recall(m.GetMetadata().GetName()).Left)) || p.diedDraining(b, m) {
		return true
	}
	limit := b.pool.GetSpec().GetJobs().GetFinishWithin()
	if limit == nil || !p.due(since.Add(limit.AsDuration())) {
		return false
	}
	p.warn("JobInterrupted", m.GetSpec().GetPool(), m, fmt.Sprintf("%s is deleted although it may be busy: jobs.finishWithin has passed", m.GetSpec().GetSlot()))
	return true
}

// diedDraining reports whether a draining machine is lost, by the same measures as for a repair. A job can outlive its agent's
// connection.
func (p *planner) diedDraining(b *budget, m *provisionrv1.Machine) bool {
	id, listing := m.GetMetadata().GetName(), p.Listings[m.GetSpec().GetProvider()]
	seen, known := p.Presence[id]
	if !known || seen.Connected || !listing.Known || !p.due(seen.SilentSince.Add(b.safety.silentAfter)) {
		return false
	}
	if p.stopped(m) {
		return true
	}
	return !seen.Unsure && p.due(seen.SilentSince.Add(hardSilence*b.safety.silentAfter)) && p.outageHold(b, m) == ""
}

// survey runs the jobs commands on a pool's machines and commits the states that changed.
func (c caller) survey(ctx context.Context, a Action) result {
	survey := &JobSurvey{Started: time.Now(), Idle: map[string]bool{}}
	s := c.Store.Read()
	pool, machines := s.Pool(a.Pool), slices.Collect(s.MachinesOf(a.Pool))
	found := make([]*provisionrv1.JobStatus, len(machines))
	var asks errgroup.Group
	asks.SetLimit(maxExamined)
	for i, m := range machines {
		if takesJobs(pool, m) {
			asks.Go(func() error {
				found[i] = c.askJob(ctx, m, pool.GetSpec().GetJobs())
				return ctx.Err()
			})
		}
	}
	if err := asks.Wait(); err != nil {
		return result{err: err}
	}
	changed := map[string]*provisionrv1.JobStatus{}
	for i, m := range machines {
		id, before, job := m.GetMetadata().GetName(), m.GetStatus().GetJob(), cmp.Or(found[i], &provisionrv1.JobStatus{})
		survey.Idle[id] = job.State == state.JobIdle
		if job.State != before.GetState() || job.Error != before.GetError() {
			changed[id] = job
		}
		if len(changed) == maxJobRecords || len(changed) > 0 && i == len(machines)-1 {
			if err := c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordJobs{RecordJobs: &raftlogv1.RecordJobs{Machines: changed}}}); err != nil {
				return result{err: err}
			}
			changed = map[string]*provisionrv1.JobStatus{}
		}
	}
	survey.Ended = time.Now()
	return result{survey: survey}
}

// askJob returns a machine's job state. It asks jobs.busy last, so a marker that a job sets as it starts cannot end that job.
func (c caller) askJob(ctx context.Context, m *provisionrv1.Machine, jobs *provisionrv1.Jobs) *provisionrv1.JobStatus {
	job := &provisionrv1.JobStatus{State: state.JobIdle}
	for _, q := range []struct {
		state   string
		command []string
	}{{state.JobDone, jobs.GetDone()}, {state.JobBusy, jobs.GetBusy()}} {
		if len(q.command) == 0 {
			continue
		}
		switch outcome, err := c.runCommand(ctx, m, q.command); {
		case err != nil:
			return &provisionrv1.JobStatus{State: state.JobUnknown, Error: err.Error()}
		case outcome.GetHolds():
			job.State = q.state
		case outcome.GetExit() != 1:
			return &provisionrv1.JobStatus{State: state.JobUnknown, Error: fmt.Sprintf("jobs.%s must exit with 0 or 1: %s", q.state, outcome.GetFound())}
		}
	}
	return job
}

// runCommand runs a short command on a machine, as a health check does.
func (c caller) runCommand(ctx context.Context, m *provisionrv1.Machine, command []string) (*agentv1.CheckOutcome, error) {
	if c.Agents == nil {
		return nil, errs.New(errs.Unsupported, "this server cannot ask agents")
	}
	checks := change.Questions([]*provisionrv1.Check{{Command: command}})
	ctx, cancel := context.WithTimeout(ctx, change.Patience(checks))
	defer cancel()
	answer, err := c.Agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Examine{Examine: &agentv1.Examine{Checks: checks}}})
	if err != nil {
		return nil, err
	}
	if outcomes := answer.GetExamination().GetOutcomes(); len(outcomes) == 1 {
		return outcomes[0], nil
	}
	return nil, errs.New(errs.Internal, "the agent sent no result")
}

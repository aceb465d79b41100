package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// assess returns the facts from which [decide] chooses whether to start, reload, restart or roll back the unit. It leaves turn, the
// permission to interrupt a working service, false. It also returns the unit's health status, whose Failure is set only if the unit is
// in a crash loop or crashed right after its files changed.
func (s *service) assess(ctx context.Context, u host.Unit) (situation, vitals.Status, error) {
	up, upErr := s.up(u)
	restartReason, whyErr := s.outdated(ctx, u)
	reloadReason, unreadErr := s.pendingReload(ctx, u)
	d, detailErr := s.host.Units.Inspect(ctx, s.want.Name)
	// The monitor must see how the last run ended before a new one hides it.
	status, err := s.vitals.Look(ctx, s.want.Name)
	status.Failure = s.failure(ctx, status)
	return situation{
		down: !up, partsDown: len(s.partsOf(status.Down)) > 0, serves: status.Serves && starts.Serves(s.want.Name),
		outdated: restartReason != "", needsReload: reloadReason != "", suspect: s.suspect(),
		// onTrial means that a recent change of the unit's files can be rolled back. trial.Given is when the unit got those files: a
		// crash loop that began before then is no reason for a rollback.
		fails: status.Failure != nil, onTrial: s.onTrial() && !s.trial.Given.IsZero(),
		daemonGone: status.Hollow, guesses: status.Crashes, age: time.Since(d.Since),
	}, status, errors.Join(upErr, whyErr, unreadErr, detailErr, err)
}

// partsOf returns units without the service's own unit. That leaves its parts: the units that it wraps, such as the instances of
// postgresql.service.
func (s *service) partsOf(units []string) []string {
	return slices.DeleteFunc(slices.Clone(units), func(unit string) bool { return unit == s.want.Name })
}

// ensureRunning starts, reloads, restarts or rolls back the unit, as [decide] determines. If the start or reload fails because of
// changed files, it restores the previous files. It leaves alone a unit that systemd is still starting or will restart by itself. Such
// a unit is reported by the health check in proof.go.
func (s *service) ensureRunning(ctx context.Context, u host.Unit, mayInterrupt bool) error {
	current, status, err := s.assess(ctx, u)
	if err != nil {
		return err
	}
	// After a rollback, systemd has already restarted the unit with the restored files. Clear its failures instead of restarting it
	// again.
	if s.alreadyRestarted(status) && !current.down {
		s.vitals.Forgive(s.want.Name)
		return s.recordFilesLoaded()
	}
	current.turn = mayInterrupt
	todo := decide(current)
	switch {
	case todo.has(fallBack):
		return s.fallBack(ctx, status.Failure)
	// The daemon seems gone, but a restart would stop a working part or has not helped before. Report it instead.
	case todo.has(refrain):
		return cmp.Or(s.startDownParts(ctx), s.daemonGoneError())
	case todo.has(reload) && !s.canReload(ctx):
		return cmp.Or(s.startDownParts(ctx), s.cannotReload())
	case todo.has(reload | start | restart):
		if err := s.beginTrial(ctx, u); err != nil {
			return err
		}
	}
	// beginTrial may have enabled or ruled out a rollback.
	current.onTrial = s.onTrial()
	if todo.has(reload) {
		err = s.reload(ctx)
	}
	if todo.has(start|restart) && err == nil {
		err = s.start(ctx, u, todo, current.outdated || current.needsReload || status.Unstarted)
	}
	// Skip the parts after a failed start, which has already tried to start them.
	if todo.has(startParts) && (err == nil || todo.has(reload)) {
		err = errors.Join(err, s.startDownParts(ctx))
	}
	// The old processes survived the restart. Nothing has read the new files, so they are not rolled back.
	if _, survived := errors.AsType[survivedError](err); survived {
		return err
	}
	// Decide again with the outcome: a diagnosed failure may call for a rollback, unless the agent's context has ended.
	why, failed := errors.AsType[*converge.Failure](err)
	current.fails = failed && ctx.Err() == nil
	if decide(current).has(fallBack) {
		return s.fallBack(ctx, why)
	}
	if err == nil && todo.has(start|restart) && !s.canReload(ctx) {
		return s.cannotReload() // Report this early, before a file changes.
	}
	return err
}

func (s *service) daemonGoneError() error {
	return &converge.Failure{
		Kind:  agentv1.FailureKind_FAILURE_KIND_UNIT,
		Cause: "the daemon of " + s.want.Name + " seems gone, although systemd calls the unit active",
		Next: fmt.Sprintf("the agent does not restart it while a part of it serves, and only every %.0f minutes once restarts have not helped",
			guessPause.Minutes()),
		Command: fmt.Sprintf("provisionr exec %s -- systemctl restart %s", s.machine.GetName(), s.want.Name),
	}
}

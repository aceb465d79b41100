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

// look returns the unit's situation outside a turn, and the monitor's judgement with [service.failure] as its failure.
func (s *service) look(ctx context.Context, u host.Unit) (situation, vitals.Status, error) {
	up, upErr := s.up(u)
	why, whyErr := s.outdated(ctx, u)
	unread, unreadErr := s.pendingReload(ctx, u)
	d, detailErr := s.host.Units.Inspect(ctx, s.want.Name)
	// The monitor must see how the last run ended before a new one hides it.
	status, err := s.vitals.Look(ctx, s.want.Name)
	status.Failure = s.failure(ctx, status)
	return situation{
		down: !up, partsDown: len(s.partsOf(status.Down)) > 0, serves: status.Serves && starts.Serves(s.want.Name),
		outdated: why != "", unread: unread != "", suspect: s.suspect(),
		// A loop that is older than the change says nothing about it.
		fails: status.Failure != nil, onTrial: s.onTrial() && !s.trial.Given.IsZero(),
		hollow: status.Hollow, guesses: status.Crashes, age: time.Since(d.Since),
	}, status, errors.Join(upErr, whyErr, unreadErr, detailErr, err)
}

func (s *service) partsOf(units []string) []string {
	return slices.DeleteFunc(slices.Clone(units), func(unit string) bool { return unit == s.want.Name })
}

// steer does what [decide] says. A unit that systemd is still starting, or will restart by itself, is left to the proof.
func (s *service) steer(ctx context.Context, u host.Unit, turn bool) error {
	is, status, err := s.look(ctx, u)
	if err != nil {
		return err
	}
	if s.cameBack(status) && !is.down {
		s.vitals.Forgive(s.want.Name)
		return s.took()
	}
	is.turn = turn
	todo := decide(is)
	switch {
	case todo.has(fallBack):
		return s.fallBack(ctx, status.Failure)
	case todo.has(refrain):
		return cmp.Or(s.revive(ctx), s.refrained())
	case todo.has(reload) && !s.canReload(ctx):
		return cmp.Or(s.revive(ctx), s.cannotReload())
	case todo.has(reload | start | restart):
		if err := s.give(ctx, u); err != nil {
			return err
		}
	}
	is.onTrial = s.onTrial()
	if todo.has(reload) {
		err = s.reload(ctx)
	}
	if todo.has(start|restart) && err == nil {
		err = s.start(ctx, u, todo, is.outdated || is.unread || status.Unstarted)
	}
	// A start that has failed was one of the parts too.
	if todo.has(startParts) && (err == nil || todo.has(reload)) {
		err = errors.Join(err, s.revive(ctx))
	}
	if _, survived := errors.AsType[survivedError](err); survived {
		return err
	}
	why, failed := errors.AsType[*converge.Failure](err)
	if is.fails = failed && ctx.Err() == nil; decide(is).has(fallBack) {
		return s.fallBack(ctx, why)
	}
	if err == nil && todo.has(start|restart) && !s.canReload(ctx) {
		return s.cannotReload() // now, and not only at its first change
	}
	return err
}

func (s *service) refrained() error {
	return &converge.Failure{
		Kind:  agentv1.FailureKind_FAILURE_KIND_UNIT,
		Cause: "the daemon of " + s.want.Name + " seems gone, although systemd calls the unit active",
		Next: fmt.Sprintf("the agent does not restart it while a part of it serves, and only every %.0f minutes once restarts have not helped",
			guessPause.Minutes()),
		Command: fmt.Sprintf("provisionr exec %s -- systemctl restart %s", s.machine.GetName(), s.want.Name),
	}
}

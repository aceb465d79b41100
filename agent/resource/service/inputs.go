package service

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// baselineTimeout bounds the questions to systemd that a baseline needs.
const baselineTimeout = time.Minute

// observer is what a service remembers between its checks. The copies that [service.withTrial] makes share it.
type observer struct {
	mu sync.Mutex
	// stores means that the desired state is being enforced, and not just previewed or audited, so that inferences are kept on disk.
	stores bool
	// noted is when the unit's files were last compared with its runs.
	noted time.Time
}

// baseline records the state of the unit's files and program before a desired state is applied, so that later changes can be detected.
func (s *service) baseline() error {
	ctx, cancel := context.WithTimeout(context.Background(), baselineTimeout)
	defer cancel()
	s.observer.mu.Lock()
	s.observer.stores = !s.audits
	s.observer.mu.Unlock()
	s, trialErr := s.withTrial()
	u, unitErr := s.host.Units.Unit(ctx, s.want.Name)
	up, upErr := s.up(u)
	if err := errors.Join(trialErr, unitErr, upErr, s.starts.Baseline(s.want), s.code.Baseline()); err != nil || !up || !s.want.Running {
		return err
	}
	return s.observe(ctx)
}

// observe brings the record of what a unit runs with up to date, as far as others than the agent have started or reloaded it.
func (s *service) observe(ctx context.Context) error {
	s.observer.mu.Lock()
	defer s.observer.mu.Unlock()
	derived, err := s.pool.Hash(s.derived)
	if err != nil {
		return err
	}
	if err := s.starts.Infer(ctx, s.want.Name, derived, s.observer.stores); err != nil {
		return err
	}
	if !s.observer.noted.IsZero() && s.vitals.QuietSince(s.want.Name, s.observer.noted) {
		return nil
	}
	now := time.Now()
	if err := s.pool.NoteEdits(ctx, s.want.Name, slices.Concat(s.watched, s.want.ReloadOn)); err != nil {
		return err
	}
	s.observer.noted = now
	return nil
}

// leftAlone reports whether the unit is an unlisted one that does not run, and that the agent has not brought down with new files.
func (s *service) leftAlone(u host.Unit) bool {
	justRestarted := s.trial.Open() && !s.trial.Given.IsZero()
	return s.unlisted && !u.Runs() && !justRestarted && !s.fellBack
}

// forgetIfStopped drops the record of a stopped unit. Whoever starts it next does so with the files of that time.
func (s *service) forgetIfStopped(u host.Unit) error {
	s.observer.mu.Lock()
	defer s.observer.mu.Unlock()
	if !s.observer.stores || !stopped(u) {
		return nil
	}
	return s.starts.Forget(s.want.Name)
}

// loops reports whether the unit is in a crash loop. The monitor follows only listed units, so it is asked about another while that is
// on trial.
func (s *service) loops(ctx context.Context) bool {
	if !s.unlisted || !s.onTrial() {
		return s.vitals.Loops(s.want.Name)
	}
	status, err := s.vitals.Look(ctx, s.want.Name)
	return err == nil && status.Loops()
}

// Unread returns those of the paths that are configuration files, and that no service is known to read.
func Unread(s *desired.State, h *host.Host, paths []string) []string {
	pool := starts.Of(s, h)
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		runsCommand := slices.ContainsFunc(s.Pool.GetCommands(), func(c *agentv1.Command) bool {
			return slices.Contains(c.RunOn, path) || slices.Contains(c.AlsoRunOn, path)
		})
		return runsCommand || !pool.Unread(path)
	})
}

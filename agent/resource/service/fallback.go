package service

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Prune drops the copies of files that no service will get back. Call it only while the machine is as desired.
func Prune(h *host.Host) error { return starts.PruneTrials(h) }

// inEffect returns a copy of the service with its trial. While a rejection stands, the copy watches the files that the unit had before.
func (s *service) inEffect() (*service, error) {
	trial, err := starts.TrialOf(s.host, s.want.Name)
	is := *s
	is.trial, is.fellBack = trial, s.pool.Stands(trial)
	if is.fellBack {
		is.want, is.watched = proto.CloneOf(s.want), slices.Sorted(maps.Keys(trial.Started))
		is.want.ReloadOn, is.want.Confirm = slices.Sorted(maps.Keys(trial.Loaded)), ""
	}
	return &is, err
}

func (s *service) saveTrial() error { return s.trial.Save(s.host, s.want.Name) }

func (s *service) onTrial() bool { return s.trial.Open() && len(s.trial.Replaced(s.host)) > 0 }

// diesAtOnce is how soon after a unit got new files a single crash counts as their rejection.
const diesAtOnce = 5 * time.Second

// failure returns why the unit does not stay up with the files that it has, or nil.
func (s *service) failure(ctx context.Context, status vitals.Status) *converge.Failure {
	switch {
	case status.Loops():
		return status.Failure
	case len(status.Down) > 0 && time.Since(s.trial.Given) < diesAtOnce:
		return s.vitals.Explain(ctx, status.Down[0])
	}
	return nil
}

// suspect reports whether a file is as it was in a failed reload. One that has moved to restartOn may have needed just that.
func (s *service) suspect() bool {
	for path, sum := range s.trial.Suspects {
		if now, err := starts.Hash(s.host, []string{path}); !slices.Contains(s.watched, path) && (err != nil || now[path] == sum) {
			return true
		}
	}
	return false
}

// give records that the unit is about to get the files on trial. If it also gets another program, or what a command has done, there is
// no way back: the earlier files may not fit that, or the data.
func (s *service) give(ctx context.Context, u host.Unit) error {
	if !s.trial.Open() || !s.trial.Given.IsZero() {
		return nil
	}
	now, hashErr := starts.Hash(s.host, s.watched)
	changed, changedErr := s.changed(now)
	program, err := s.code.Replaced(ctx, u)
	if err := errors.Join(hashErr, changedErr, err); err != nil {
		return err
	}
	final := func(path string) bool {
		_, kept := s.trial.Accepted[path]
		goneForGood := !kept && now[path] == "" && !conffile.Exists(s.host, path)
		return isStamp(path) || s.downloads[path] || goneForGood
	}
	if program != "" || slices.ContainsFunc(changed, final) {
		s.trial.Accepted = nil
	}
	s.trial.Given = time.Now()
	return s.saveTrial()
}

// took records that the unit has been started or reloaded with the files that are in place.
func (s *service) took() error {
	s.trial.ReloadOwed, s.trial.RestartOwed = false, false
	if !s.fellBack {
		s.trial.Suspects = nil
	}
	return s.saveTrial()
}

// fallBack takes the change on trial back, and has the unit run as before.
func (s *service) fallBack(ctx context.Context, failure *converge.Failure) error {
	status, err := s.vitals.Look(ctx, s.want.Name)
	// With its earlier records, the unit is not outdated when the change is undone.
	err = errors.Join(err, s.starts.Put(s.want.Name, s.trial.Started), starts.PutLoaded(s.host, s.want.Name, s.trial.Loaded))
	if err != nil {
		return err
	}
	why := *failure
	why.Kind = agentv1.FailureKind_FAILURE_KIND_UNIT // As for validate, servers then leave the machine in service.
	why.Next = "the service has its last accepted files back; correct the pool or undo the change, or try it again with " +
		"`provisionr rollout resume " + s.machine.GetPool() + "`"
	s.pool.Reject(&s.trial, why)
	s.trial.RestartOwed = status.Run != s.trial.Run
	if err := s.saveTrial(); err != nil {
		return err
	}
	if s.trial.RestartOwed && !status.Serves {
		s.endRestarts(ctx)
	}
	return s.apply(ctx, !status.Serves)
}

// endRestarts keeps systemd from starting the unit while its files are restored. Such a run may have read either version, so it would be
// interrupted again. That is all that a failure here costs.
func (s *service) endRestarts(ctx context.Context) {
	if u, err := s.host.Units.Unit(ctx, s.want.Name); err == nil && u.Changing() {
		_ = s.host.Units.StopAlone(ctx, s.want.Name)
		s.host.Units.ResetFailed(ctx, s.want.Name)
	}
}

// restore puts the accepted files back, also after a crash of the agent or a change by hand.
func (s *service) restore(ctx context.Context) error {
	replaced := s.trial.Replaced(s.host)
	if len(replaced) == 0 {
		return nil
	}
	s.vitals.Restored(s.want.Name)
	// A program may have taken a part of what it rejected.
	s.trial.ReloadOwed = true
	err := s.saveTrial()
	for _, snapshot := range replaced {
		err = errors.Join(err, systemdunit.Change(ctx, s.host, snapshot.File.Path, func() error { return snapshot.Restore(s.host) }))
	}
	if err != nil {
		return err
	}
	d, err := s.host.Units.Inspect(ctx, s.want.Name)
	s.trial.Tainted = d.Invocation
	return cmp.Or(err, s.saveTrial(), s.reopenSocket(ctx))
}

// cameBack reports whether systemd has already made the restart that the unit is owed. A second one would only interrupt it.
func (s *service) cameBack(status vitals.Status) bool {
	return s.trial.RestartOwed && s.trial.Tainted != "" && status.Run != s.trial.Tainted && len(status.Down) == 0
}

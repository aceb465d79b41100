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
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Prune deletes the rollback copies of files that no service needs any more. Call it only when the machine has converged.
func Prune(h *host.Host) error { return starts.PruneTrials(h) }

// withTrial returns a copy of the service with its derived inputs and its trial. A trial is the stored rollback record of the latest change
// to the unit's files. For example, before nginx.conf changes, the working ("accepted") version is saved in the trial. If nginx then fails
// to start or reload, fallBack restores that version and marks the change as rejected.
//
// While the change stays rejected, the copy has fellBack set, and watches the files that the unit had before the change.
func (s *service) withTrial() (*service, error) {
	trial, err := starts.TrialOf(s.host, s.want.Name)
	effective := *s
	effective.trial, effective.fellBack = trial, s.pool.StillRejected(trial)
	effective.derived = slices.DeleteFunc(s.pool.Derived(s.want), func(path string) bool { return slices.Contains(s.watched, path) })
	effective.watched = slices.Concat(s.watched, effective.derived)
	if effective.fellBack {
		effective.want, effective.watched, effective.derived = proto.CloneOf(s.want), slices.Sorted(maps.Keys(trial.Started)), nil
		effective.want.ReloadOn, effective.want.Confirm = slices.Sorted(maps.Keys(trial.Loaded)), ""
	}
	return &effective, err
}

func (s *service) saveTrial() error { return s.trial.Save(s.host, s.want.Name) }

// onTrial reports whether the unit's files have a recent change that can still be rolled back.
func (s *service) onTrial() bool { return s.trial.Open() && len(s.trial.Replaced(s.host)) > 0 }

// earlyCrashWindow is the time after a unit gets new files in which a single crash causes a rollback.
const earlyCrashWindow = 5 * time.Second

// failure returns why the unit does not stay up with the files that it has, or nil.
func (s *service) failure(ctx context.Context, status vitals.Status) *converge.Failure {
	switch {
	// The unit is in a crash loop.
	case status.Loops():
		return status.Failure
	// The unit or one of its parts went down just after it got the new files (trial.Given).
	case len(status.Down) > 0 && time.Since(s.trial.Given) < earlyCrashWindow:
		return s.vitals.Explain(ctx, status.Down[0])
	}
	return nil
}

// suspect reports whether a file still has the content with which a reload failed. It ignores a file that has since moved to restartOn,
// because a restart may be all that it needed.
func (s *service) suspect() bool {
	for path, sum := range s.trial.Suspects {
		if now, err := starts.Hash(s.host, []string{path}); !slices.Contains(s.watched, path) && (err != nil || now[path] == sum) {
			return true
		}
	}
	return false
}

// beginTrial records that the unit is about to load the changed files. It disables the rollback if the unit also gets a new program or
// the effects of a command, because the old files may be incompatible with those, or with the data.
func (s *service) beginTrial(ctx context.Context, u host.Unit) error {
	// There is no change to roll back, or the unit has already been given it.
	if !s.trial.Open() || !s.trial.Given.IsZero() {
		return nil
	}
	now, hashErr := starts.Hash(s.host, s.watched)
	changed, changedErr := s.changed(now)
	program, err := s.code.Replaced(ctx, u)
	if err := errors.Join(hashErr, changedErr, err); err != nil {
		return err
	}
	// A rollback cannot undo the event that a stamp file records, a download, or the removal of a file that was not saved.
	irreversible := func(path string) bool {
		_, kept := s.trial.Accepted[path]
		goneForGood := !kept && now[path] == "" && !conffile.Exists(s.host, path)
		return isStamp(path) || s.downloads[path] || goneForGood
	}
	if program != "" || slices.ContainsFunc(changed, irreversible) {
		s.trial.Accepted = nil
	}
	s.trial.Given = time.Now()
	return s.saveTrial()
}

// recordFilesLoaded records that the unit has been started or reloaded with the files that are in place.
func (s *service) recordFilesLoaded() error {
	s.trial.ReloadOwed, s.trial.RestartOwed = false, false
	if !s.fellBack {
		s.trial.Suspects = nil
	}
	return s.saveTrial()
}

// fallBack rolls back the change on trial, and runs the unit with its previous files. The other services that the same desired state has
// changed get their files back too, because they may work only together. Their own resources restart them, in the machine's turn.
func (s *service) fallBack(ctx context.Context, failure *converge.Failure) error {
	others, othersErr := s.changedTogether(ctx)
	content, err := s.pool.ChangedContent()
	if err := errors.Join(othersErr, err); err != nil {
		return err
	}
	why := *failure
	why.Kind = agentv1.FailureKind_FAILURE_KIND_UNIT // The servers then leave the machine in service.
	why.Next = s.describeRollback(others, content) + "; correct the pool or undo the change, or try it again with " +
		"`provisionr rollout resume " + s.machine.GetPool() + "`"
	// This unit comes last. If the agent ends before that, the unit fails again, and the rest is done then.
	for _, other := range others {
		if _, err := other.reject(ctx, s.want.Name, why); err != nil {
			return err
		}
	}
	if err := s.pool.RejectContent(s.want.Name, why); err != nil {
		return err
	}
	status, err := s.reject(ctx, s.want.Name, why)
	if err != nil {
		return err
	}
	if s.trial.RestartOwed && !status.Serves {
		s.stopAutoRestarts(ctx)
	}
	err = s.restore(ctx)
	for _, other := range others {
		err = errors.Join(err, other.restore(ctx))
	}
	if err != nil {
		return err
	}
	// Apply again, now with the previous files. Only a unit that is not serving may be interrupted.
	return s.apply(ctx, !status.Serves)
}

// changedTogether returns the other services whose files the desired state has changed, as far as that can be rolled back.
func (s *service) changedTogether(ctx context.Context) (others []*service, err error) {
	for _, peer := range s.peers.services {
		if peer.want.Name == s.want.Name {
			continue
		}
		other, err := peer.ifReversible(ctx)
		if err != nil {
			return nil, err
		}
		if other != nil {
			others = append(others, other)
		}
	}
	return others, nil
}

// ifReversible returns the service with its trial if the desired state has changed its files and that can be rolled back, or else nil.
func (s *service) ifReversible(ctx context.Context) (*service, error) {
	s, err := s.withTrial()
	if err != nil || !s.pool.SameChange(s.trial) {
		return nil, err
	}
	u, err := s.host.Units.Unit(ctx, s.want.Name)
	if err == nil {
		err = s.beginTrial(ctx, u) // It may rule out the rollback.
	}
	if err != nil || !s.onTrial() {
		return nil, err
	}
	return s, nil
}

// joinRollback rejects the unit's new files before it gets them, if another unit has already rejected the same desired state.
func (s *service) joinRollback(ctx context.Context) error {
	rejected, err := s.pool.Rejected()
	if err != nil || len(rejected) == 0 {
		return err
	}
	if s, err = s.ifReversible(ctx); s != nil {
		_, err = s.reject(ctx, rejected[0].By, *rejected[0].Rejection)
	}
	return err
}

// describeRollback says what a rollback takes back.
func (s *service) describeRollback(others []*service, content []string) string {
	var with []string
	for _, kind := range s.peers.kinds {
		if kind.TakenBack == nil {
			continue
		}
		if what := kind.TakenBack(s.peers.state, s.host); what != "" {
			with = append(with, what)
		}
	}
	for _, other := range others {
		with = append(with, other.want.Name)
	}
	said := "the service has its last accepted files back"
	if len(content) > 0 {
		with = append(with, text.Count(len(content), "content file"))
	}
	if len(with) > 0 {
		said += "; also taken back: " + text.Few(with)
	}
	return said
}

// reject records that the unit's change is rolled back because a unit, which may be another, has failed.
func (s *service) reject(ctx context.Context, by string, why converge.Failure) (vitals.Status, error) {
	status, err := s.vitals.Look(ctx, s.want.Name)
	// Restore the hashes of the files that the unit ran with, so that reverting the manifest does not cause another restart.
	err = errors.Join(err, s.starts.Put(s.want.Name, s.trial.Started), starts.PutLoaded(s.host, s.want.Name, s.trial.Loaded))
	if err != nil {
		return status, err
	}
	s.pool.Reject(&s.trial, by, why)
	// Run identifies one start of the unit. If it has started again since the change, it may be using the rejected files.
	s.trial.RestartOwed = status.Run != s.trial.Run
	s.trial.ReloadOwed = len(s.trial.Loaded) > 0 // Another unit may restore a file that the two share.
	return status, s.saveTrial()
}

// stopAutoRestarts keeps systemd from restarting the unit while its files are restored. Such a run could read either version, and would
// need another restart. Errors are ignored, because that extra restart is their only consequence.
func (s *service) stopAutoRestarts(ctx context.Context) {
	// In a crash loop, a simple service is active from each start until it has read its files and exits. Just before each start, it
	// is inactive with a queued job.
	if d, err := s.host.Units.Inspect(ctx, s.want.Name); err == nil && (d.Changing() || d.Restarts > 0 && (d.Runs() || d.Queued)) {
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
	// The unit that failed is reloaded in any case, because it may have applied part of the rejected configuration.
	s.trial.ReloadOwed = s.trial.By == s.want.Name || len(s.trial.Loaded) > 0
	err := s.saveTrial()
	for _, snapshot := range replaced {
		err = errors.Join(err, systemdunit.Change(ctx, s.host, snapshot.File.Path, func() error { return snapshot.Restore(s.host) }))
	}
	if err != nil {
		return err
	}
	d, err := s.host.Units.Inspect(ctx, s.want.Name)
	// Remember the current run as the last that may have read the rejected files.
	s.trial.Tainted = d.Invocation
	return cmp.Or(err, s.saveTrial(), s.reopenSocket(ctx))
}

// alreadyRestarted reports whether systemd has restarted the unit since its files were restored, which makes the agent's pending
// restart unnecessary.
func (s *service) alreadyRestarted(status vitals.Status) bool {
	return s.trial.RestartOwed && s.trial.Tainted != "" && status.Run != s.trial.Tainted && len(status.Down) == 0
}

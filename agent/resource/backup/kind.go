package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// These kinds restore a new machine from a backup if the manifest sets backups.startFrom. SurveyKind decides whether the machine lacks
// its data; it must come before packages, which fill empty directories with sample data. Kind does the restore, and must come before
// services.
var (
	SurveyKind = resource.Kind{Name: "data", New: newSurvey}
	Kind       = resource.Kind{Name: "backup", Field: "backups", BeforeServices: true, New: newRestorer, Leave: leave, Validate: validate}
)

func validate(s *desired.State, v *desired.Validator) {
	v.Each("path of the backups", desired.IsPath, s.Pool.GetBackups().GetPaths()...)
	v.Optional("user of the backups", desired.IsAccount, s.Pool.GetBackups().GetUser())
}

// The values of [Job.restoreDecision]. After noRestoreNeeded, a machine is never restored automatically.
const (
	restoreNeeded   = "without data"
	noRestoreNeeded = "not to be restored"
)

// restoreDecision returns the file that records whether the machine must be restored from a backup before its services start.
func (j *Job) restoreDecision() once.Note { return once.Note{Host: j.Host, Path: stateDir + "origin"} }

func (j *Job) lacksData() bool {
	note, _ := j.restoreDecision().Read() // The survey reports this error.
	return note == restoreNeeded
}

// awaitsRestore reports whether the machine is to start from a backup now.
func (j *Job) awaitsRestore() bool {
	return j.lacksData() && j.mayStartFromBackup() && !j.config().Standby
}

// mayStartFromBackup reports whether backups.startFrom applies to this machine. It does not in a drill (a test restore), or if the data
// is being copied from the machine that this one replaces.
func (j *Job) mayStartFromBackup() bool {
	copied := func(path string) bool {
		return slices.ContainsFunc(j.State.Machine.GetCopy().GetPaths(), func(dir string) bool { return within(path, dir) })
	}
	return j.config().GetStartFrom() != "" && j.config().DrillOf == "" && !slices.ContainsFunc(j.config().Paths, copied)
}

// survey is a resource that decides, once, whether the machine already has its data or must be restored.
type survey struct{ *Job }

func newSurvey(s *desired.State, h *host.Host) []converge.Resource {
	j := &Job{Host: h, State: s}
	if j.mayStartFromBackup() || j.lacksData() {
		return []converge.Resource{barrier{j}, survey{j}}
	}
	// No restore is due, but services are still blocked, so the barrier resource is needed to unblock them.
	if left, _ := j.blockedUnits(); len(left) > 0 { // The service resources report this error.
		return []converge.Resource{barrier{j}}
	}
	return nil
}

// Name implements converge.Resource.
func (survey) Name() string { return "data/survey" }

// Traits implements converge.Resource.
func (s survey) Traits() converge.Traits {
	return converge.Traits{
		After: s.predecessors(),
		// A path may look empty only because its file system is not mounted yet.
		WaitsForAll: true,
	}
}

// predecessors orders the survey after the pool's file systems are mounted. If the pool has none, it declares no dependency, because
// depending on "filesystem" would delay the survey until packages are installed.
func (s survey) predecessors() []string {
	if len(s.State.Pool.GetFilesystems()) == 0 {
		return nil
	}
	return []string{"filesystem"}
}

// Check implements converge.Resource.
func (s survey) Check(context.Context) (converge.Change, error) {
	note, err := s.restoreDecision().Read()
	decided := note == noRestoreNeeded || (note == restoreNeeded && s.mayStartFromBackup())
	if err != nil || decided {
		return converge.Change{}, err
	}
	return converge.Change{Diff: "note that the machine is " + s.finding()}, nil
}

// Apply implements converge.Resource.
func (s survey) Apply(ctx context.Context) error { return s.decide(ctx, s.finding()) }

// decide writes [Job.restoreDecision], and blocks or unblocks the services to match.
func (j *Job) decide(ctx context.Context, note string) error {
	if err := j.restoreDecision().Write(note); err != nil {
		return err
	}
	return barrier{j}.Apply(ctx)
}

// finding returns restoreNeeded if no backed-up path has usable data. Files on the root file system of a baked image, and a
// half-restored path, are not usable data.
func (s survey) finding() string {
	hasUsableData := func(path string) bool {
		return (onMount(path) || !s.State.Machine.GetBaked()) && s.hasData(path) && markers(path) == nil
	}
	if !s.mayStartFromBackup() || slices.ContainsFunc(s.config().Paths, hasUsableData) {
		return noRestoreNeeded
	}
	return restoreNeeded
}

// whyIncomplete returns why the data in the backed-up paths is incomplete, or "".
func (j *Job) whyIncomplete() string {
	switch n, err := j.loadJournal(); {
	case err != nil:
		return err.Error()
	case n.Stage > fetched:
		return "the restore of snapshot " + n.Snapshot.ID + " is unfinished"
	case j.awaitsRestore():
		return "the machine has yet to start from its latest backup"
	}
	for _, path := range j.config().GetPaths() {
		if found := markers(path); found != nil {
			return fmt.Sprintf("an earlier machine left %s half restored: run `provisionr backup restore %s`, or remove %s to use it",
				path, j.State.Machine.GetName(), found[0])
		}
	}
	return ""
}

// restorer is a resource that restores the latest backup or finishes an interrupted restore. Services do not start until it has
// succeeded.
type restorer struct{ *Job }

func newRestorer(s *desired.State, h *host.Host) []converge.Resource {
	if s.Pool.GetBackups() == nil && !conffile.Exists(h, journalPath) {
		return nil
	}
	return []converge.Resource{restorer{&Job{Host: h, State: s, Out: io.Discard}}}
}

// Name implements converge.Resource.
func (restorer) Name() string { return "backup/restore" }

// Traits implements converge.Resource.
func (r restorer) Traits() converge.Traits {
	return converge.Traits{
		// Files come first because they may contain the repository's keys.
		After:     []string{"data", "filesystem", "package", "user", "download", "file", "firewall"},
		ExtraTime: r.config().GetTimeout().AsDuration(),
	}
}

// Check implements converge.Resource.
func (r restorer) Check(ctx context.Context) (converge.Change, error) {
	if r.State.Secrets != nil && r.config() != nil {
		_, _ = r.repository(ctx) // Cache the secrets, which jobs cannot fetch themselves. Tend reports any error.
	}
	return converge.Change{Diff: r.whyIncomplete(), Interruptions: r.interruptions}, nil
}

// interruptions describes how starting the restore would interrupt running services, so that the agent gets the servers' permission first.
// It returns nothing if no automatic restore is due: a restore that has already begun needs no further permission.
func (r restorer) interruptions(ctx context.Context) (interruption.List, error) {
	if !r.awaitsRestore() {
		return nil, nil
	}
	return starts.Of(r.State, r.Host).Disturb(ctx, "restore the latest backup", "the machine has no data")
}

// Apply implements converge.Resource.
func (r restorer) Apply(ctx context.Context) error {
	if r.config() == nil {
		return errors.New(r.whyIncomplete() + ": give the pool its backups again")
	}
	err := r.runExclusive(ctx, func(ctx context.Context) error {
		// The agent only finishes a restore that has begun to replace data, or does the automatic first restore. Other incomplete data
		// needs an operator.
		if n, err := r.loadJournal(); err != nil || n.Stage <= fetched && !r.awaitsRestore() {
			return errors.New(r.whyIncomplete())
		}
		r.unreadable = ""
		switch err := r.restore(ctx, latest); {
		case !errors.Is(err, errNoSnapshot):
			return err
		// No snapshot was found, but restic skipped unreadable ones, so it is not safe to start empty.
		case r.unreadable != "":
			return fmt.Errorf("cannot tell whether this slot has a snapshot (%s): run `provisionr backup restic %s -- check`",
				r.unreadable, r.State.Machine.GetName())
		// A snapshot should exist: the slot was backed up before, or startFrom names another pool.
		case r.State.Machine.GetHadBackup() || r.config().StartFrom != r.State.Machine.GetPool():
			return fmt.Errorf("the repository has no snapshot of pool %s for this slot: correct backups, or remove startFrom to start empty",
				r.config().StartFrom)
		}
		// No backup of this machine's slot was ever made, so the machine starts empty.
		return r.decide(ctx, noRestoreNeeded)
	})
	if err == nil || errors.Is(err, errBusy) {
		// Report "pending" even after success. The restore may have overwritten files that the manifest manages, and the agent must
		// check those again before it starts the services.
		return fmt.Errorf("%w for the end of the restore", converge.ErrPending)
	}
	return err
}

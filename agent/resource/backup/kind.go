package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
)

// SurveyKind must come before packages, which fill empty directories with sample data. Kind must come before services.
var (
	SurveyKind = resource.Kind{Name: "data", New: newSurvey}
	Kind       = resource.Kind{Name: "backup", Field: "backups", BeforeServices: true, New: newRestorer, Leave: leave, Validate: validate}
)

func validate(s *desired.State, v *desired.Validator) {
	v.Each("path of the backups", desired.IsPath, s.Pool.GetBackups().GetPaths()...)
	v.Optional("user of the backups", desired.IsAccount, s.Pool.GetBackups().GetUser())
}

// The notes of [Job.origin]. Once settled, a machine is never restored unasked.
const (
	lacking = "without data"
	settled = "not to be restored"
)

// origin notes whether a machine is to start from a backup.
func (j *Job) origin() once.Note { return once.Note{Host: j.Host, Path: stateDir + "origin"} }

func (j *Job) lacks() bool {
	note, _ := j.origin().Read() // The survey reports that.
	return note == lacking
}

// awaits reports whether the machine is to start from a backup now.
func (j *Job) awaits() bool { return j.lacks() && j.starts() && !j.want().Standby }

// starts is false for a machine that gets the data from its slot's last one.
func (j *Job) starts() bool {
	copied := func(path string) bool {
		return slices.ContainsFunc(j.State.Machine.GetCopy().GetPaths(), func(dir string) bool { return within(path, dir) })
	}
	return j.want().GetStartFrom() != "" && j.want().DrillOf == "" && !slices.ContainsFunc(j.want().Paths, copied)
}

// survey decides once whether a machine has its slot's data.
type survey struct{ *Job }

func newSurvey(s *desired.State, h *host.Host) []converge.Resource {
	j := &Job{Host: h, State: s}
	if j.starts() || j.lacks() {
		return []converge.Resource{barrier{j}, survey{j}}
	}
	if left, _ := j.barred(); len(left) > 0 { // The services report a directory of units that cannot be read.
		return []converge.Resource{barrier{j}}
	}
	return nil
}

// Name implements converge.Resource.
func (survey) Name() string { return "data/survey" }

// After implements converge.Ordered. Without file systems it waits for nothing, because all resources of their kind follow the packages.
func (s survey) After() []string {
	if len(s.State.Pool.GetFilesystems()) == 0 {
		return nil
	}
	return []string{"filesystem"}
}

// New implements converge.Newcomer: a path may look empty only because its file system is waiting to be mounted.
func (survey) New(context.Context) (bool, error) { return true, nil }

// Check implements converge.Resource.
func (s survey) Check(context.Context) (converge.Diff, error) {
	note, err := s.origin().Read()
	if err != nil || note == settled || note == lacking && s.starts() {
		return converge.Diff{}, err
	}
	return converge.Diff{Text: "note that the machine is " + s.finding()}, nil
}

// Apply implements converge.Resource.
func (s survey) Apply(ctx context.Context) error { return s.decide(ctx, s.finding()) }

// decide writes the note of [Job.origin], and bars or frees the services to match.
func (j *Job) decide(ctx context.Context, note string) error {
	if err := j.origin().Write(note); err != nil {
		return err
	}
	return barrier{j}.Apply(ctx)
}

func (s survey) finding() string {
	ofSlot := func(path string) bool {
		return (onMount(path) || !s.State.Machine.GetBaked()) && s.hasData(path) && markers(path) == nil
	}
	if !s.starts() || slices.ContainsFunc(s.want().Paths, ofSlot) {
		return settled
	}
	return lacking
}

// unfinished returns why the paths do not have whole data, or "".
func (j *Job) unfinished() string {
	switch n, err := j.journal(); {
	case err != nil:
		return err.Error()
	case n.Stage > fetched:
		return "the restore of snapshot " + n.Snapshot.ID + " is unfinished"
	case j.awaits():
		return "the machine has yet to start from its latest backup"
	}
	for _, path := range j.want().GetPaths() {
		if found := markers(path); found != nil {
			return fmt.Sprintf("an earlier machine left %s half restored: run `provisionr backup restore %s`, or remove %s to use it",
				path, j.State.Machine.GetName(), found[0])
		}
	}
	return ""
}

// restorer keeps the services from starting until the paths have whole data.
type restorer struct{ *Job }

func newRestorer(s *desired.State, h *host.Host) []converge.Resource {
	if s.Pool.GetBackups() == nil && !conffile.Exists(h, journalPath) {
		return nil
	}
	return []converge.Resource{restorer{&Job{Host: h, State: s, Out: io.Discard}}}
}

// Name implements converge.Resource.
func (restorer) Name() string { return "backup/restore" }

// After implements converge.Ordered. Files may hold the keys of the repository.
func (restorer) After() []string {
	return []string{"data", "filesystem", "package", "user", "download", "file", "firewall"}
}

// Check implements converge.Resource.
func (r restorer) Check(ctx context.Context) (converge.Diff, error) {
	if r.State.Secrets != nil && r.want() != nil {
		_, _ = r.repository(ctx) // This stores the secrets for jobs, which cannot ask for them. Tend reports an error.
	}
	return converge.Diff{Text: r.unfinished()}, nil
}

// Interrupts implements converge.Interrupting. A restore that has begun has had its turn.
func (r restorer) Interrupts(ctx context.Context) (string, error) {
	if !r.awaits() {
		return "", nil
	}
	return starts.Of(r.State, r.Host).Under(ctx, "restore the latest backup", "the machine has no data")
}

// Takes implements converge.Lengthy.
func (r restorer) Takes() time.Duration { return r.want().GetTimeout().AsDuration() }

// Apply implements converge.Resource.
func (r restorer) Apply(ctx context.Context) error {
	if r.want() == nil {
		return errors.New(r.unfinished() + ": give the pool its backups again")
	}
	err := r.alone(ctx, func(ctx context.Context) error {
		if n, err := r.journal(); err != nil || n.Stage <= fetched && !r.awaits() {
			return errors.New(r.unfinished())
		}
		r.unreadable = ""
		switch err := r.restore(ctx, latest); {
		case !errors.Is(err, errNoSnapshot):
			return err
		case r.unreadable != "":
			return fmt.Errorf("cannot tell whether this slot has a snapshot (%s): run `provisionr backup restic %s -- check`",
				r.unreadable, r.State.Machine.GetName())
		case r.State.Machine.GetHadBackup() || r.want().StartFrom != r.State.Machine.GetPool():
			return fmt.Errorf("the repository has no snapshot of pool %s for this slot: correct backups, or remove startFrom to start empty", r.want().StartFrom)
		}
		return r.decide(ctx, settled)
	})
	if err == nil || errors.Is(err, errBusy) {
		// The pool's files within the paths are checked again before the services start.
		return fmt.Errorf("%w for the end of the restore", converge.ErrPending)
	}
	return err
}

package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	recordPath = stateDir + "record.json"
	// reopenEvery separates the agent's attempts to open a repository with the same settings.
	reopenEvery = 5 * time.Minute
)

// record is what a machine remembers of its backups.
type record struct {
	// Snapshot is the last one that it has made, or started from, and In is the [Job.location] of that time.
	Snapshot, In string
	Time         time.Time
	// Begun is set while the script after and the start of the services are owed.
	Begun bool
	// Lost is set from when the repository is found to be gone until the next snapshot.
	Lost bool
	// Known is the hash of the repository that was last opened, and Tried that of all settings at the last attempt.
	Known, Tried   string
	Opened, Pruned time.Time
	// Judged is the last snapshot whose verdicts are stored. Sizes saves reading it again, and those that it was compared with.
	Judged string
	Sizes  map[string]sizes
	// Suspect and Notes are what people are told about it.
	Suspect string
	Notes   []string

	OpenError, SaveError, PruneError string
}

func (j *Job) record() (r record) {
	_ = conffile.LoadJSON(j.Host, recordPath, maxState, &r) // Without it, the backup counts as missing.
	return r
}

// note changes the record. The caller has the lock.
func (j *Job) note(edit func(*record)) error {
	r := j.record()
	edit(&r)
	return conffile.SaveJSON(j.Host, recordPath, r)
}

// location changes when earlier snapshots are no longer where a restore would look.
func (j *Job) location(r record) string {
	url := j.want().Repository
	if filepath.IsAbs(url) && !onMount(url) && j.checkMounted(url) == nil {
		url += " on " + j.State.Machine.GetMachineId()
	}
	return starts.Sum(fmt.Append(nil, url, r.Lost))
}

func (j *Job) noteSnapshot(id string, at time.Time) error {
	return j.note(func(r *record) { r.Snapshot, r.Time, r.Lost, r.In = id, at, false, j.location(record{}) })
}

// Report returns what the servers are told, or nil if the machine is not to be backed up.
func (j *Job) Report() *agentv1.BackupReport {
	if !j.saves() {
		return nil
	}
	r := j.record()
	report := &agentv1.BackupReport{Repository: j.location(r), Error: cmp.Or(r.OpenError, r.SaveError, r.PruneError)}
	if r.In == report.Repository {
		report.Snapshot, report.Time = r.Snapshot, timestamppb.New(r.Time)
	}
	if !r.Lost {
		report.Suspect, report.Notes = r.Suspect, r.Notes
	}
	return report
}

// Tend cleans up after a backup that was killed. It also tries new settings of the repository, so that a mistake shows at once.
func (j *Job) Tend(ctx context.Context) error {
	if j.want() == nil || j.State.Pool.GetAudit() {
		return nil
	}
	err := j.alone(ctx, func(ctx context.Context) error {
		r := j.record()
		if r.Begun {
			return j.conclude(cmp.Or(errors.New("it was killed, or the machine went down"), j.resume(ctx, nil)))
		}
		if !j.saves() {
			return nil
		}
		repo, err := j.repository(ctx)
		switch {
		case err != nil:
			return j.note(func(r *record) { r.OpenError, r.Tried = j.text(err), "" })
		case r.OpenError == "" && (!repo.mayCreate() || !installed()):
		case r.OpenError == "" && repo.isDirectory() && r.Known != repo.name(): // It may have yet to be mounted.
		case r.Tried != repo.settings(), r.OpenError != "" && time.Since(r.Opened) > reopenEvery:
			_ = repo.open(ctx) // It notes its error.
		}
		return nil
	})
	if errors.Is(err, errBusy) {
		return nil
	}
	return err
}

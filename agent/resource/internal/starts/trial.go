package starts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
)

const (
	trialDir = conffile.StateDir + "/trials/"
	maxTrial = 64 << 20
	// trialDuration is how long after a unit got new files its failure causes a rollback. Later, the unit may have done work that is
	// incompatible with the previous files.
	trialDuration = 2 * time.Minute
)

// Trial is the rollback record for the latest change to the files of a working systemd unit. The zero value means that there is no
// trial.
//
// For example, before nginx.conf is rewritten, [Pool.Keep] saves it in Accepted. If nginx fails within trialDuration of getting the new
// file, package service rejects the change and restores the saved file. [Pool.Refusal] then blocks the change until the desired state
// changes or an operator requests a retry.
type Trial struct {
	// Accepted contains the last working version of each changed file, by path. Started and Loaded are the unit's recorded file hashes
	// from before the change, and Run identifies the unit's run at that time.
	Accepted map[string]conffile.Snapshot `json:"accepted,omitempty"`
	Started  map[string]string            `json:"started,omitempty"`
	Loaded   map[string]string            `json:"loaded,omitempty"`
	Run      string                       `json:"run,omitempty"`
	// Given is when the unit was first started or reloaded with the change.
	Given time.Time `json:"given,omitzero"`

	// Attempt is the fingerprint of the desired state that made the change. Rejection is why the change was rolled back, and stays in
	// force as long as that state does. By is the unit that failed, which may be another.
	Attempt   string            `json:"attempt,omitempty"`
	Rejection *converge.Failure `json:"rejection,omitempty"`
	By        string            `json:"by,omitempty"`
	// ReloadOwed and RestartOwed mean that the unit must still be reloaded or restarted with the restored files.
	ReloadOwed  bool `json:"reloadOwed,omitempty"`
	RestartOwed bool `json:"restartOwed,omitempty"`
	// Tainted is the last run that began before the files were restored.
	Tainted string `json:"tainted,omitempty"`

	// Suspects are the hashes of the files with which a reload has failed. They are kept after the trial, until the unit accepts a
	// change.
	Suspects map[string]string `json:"suspects,omitempty"`
}

// TrialOf returns a unit's trial.
func TrialOf(h *host.Host, unit string) (t Trial, err error) {
	err = conffile.LoadJSON(h, trialDir+unit, maxTrial, &t)
	t.By = cmp.Or(t.By, unit)
	return t, err
}

// Save stores the trial as that of a unit.
func (t *Trial) Save(h *host.Host, unit string) error {
	if len(t.Accepted)+len(t.Suspects) == 0 {
		return conffile.Remove(h, trialDir+unit)
	}
	return conffile.SaveJSON(h, trialDir+unit, t)
}

// Open reports whether a failure of the unit would be blamed on the change.
func (t *Trial) Open() bool {
	return len(t.Accepted) > 0 && t.Rejection == nil && (t.Given.IsZero() || time.Since(t.Given) < trialDuration)
}

// Replaced returns the snapshots in Accepted that differ from the files on disk.
func (t *Trial) Replaced(h *host.Host) (list []conffile.Snapshot) {
	for _, snapshot := range t.Accepted {
		if snapshot.Differs(h) {
			list = append(list, snapshot)
		}
	}
	return list
}

// PruneTrials removes finished trials, because their snapshots may contain old secrets. Call it only when the machine has converged.
func PruneTrials(h *host.Host) error {
	units, err := conffile.List(h, trialDir, "*")
	finished := slices.DeleteFunc(slices.Clone(units), func(unit string) bool {
		// A zero Given means that the machine converged without starting or reloading the unit with the change.
		t, _ := TrialOf(h, unit)
		return t.Open() && !t.Given.IsZero()
	})
	for _, unit := range finished {
		if unit != contentTrial || len(finished) == len(units) {
			err = errors.Join(err, conffile.Remove(h, trialDir+unit))
		}
	}
	return err
}

// Keep takes a rollback snapshot of a path that is about to change. It adds it to the trials of the units that watch the path, and of
// the named units, or else to the trial of the content.
func (p *Pool) Keep(ctx context.Context, path string, named ...string) error {
	if strings.HasPrefix(path, "/run/") || strings.HasPrefix(path, "/dev/shm/") {
		return nil // It may be a secret that is meant to stay off the disk.
	}
	started, err := New(p.host).Units()
	if err != nil {
		return err
	}
	isInput := false
	for _, want := range p.all() {
		loaded, err := Loaded(p.host, want.Name)
		if err != nil {
			return err
		}
		recordedHash := cmp.Or(loaded[path], started[want.Name][path])
		watches := recordedHash != "" || p.restartedFor(want, path) || reloadedFor(want, path) || slices.Contains(named, want.Name)
		isInput = isInput || watches
		// Only a unit that uses the file and is meant to run gets a trial. Timers and path units (!Serves) and templates run nothing
		// themselves.
		if !watches || !want.Running || !Serves(want.Name) || host.IsTemplate(want.Name) {
			continue
		}
		snapshot, ok := conffile.TakeSnapshot(p.host, path)
		// Skip a file that is too large or of the wrong type to save, and one that is not the version that the unit is known to work
		// with.
		if !ok || drifted(snapshot.File, recordedHash) {
			continue
		}
		if err := p.addToTrial(ctx, want.Name, snapshot, Trial{Started: started[want.Name], Loaded: loaded}); err != nil {
			return fmt.Errorf("cannot save %s for %s: %w", path, want.Name, err)
		}
	}
	if isInput || len(started) == 0 {
		return nil
	}
	return p.keepContent(path)
}

// Users returns the units that were last started or reloaded with one of the paths.
func (p *Pool) Users(paths []string) (units []string, err error) {
	started, err := New(p.host).Units()
	for _, want := range p.all() {
		loaded, loadErr := Loaded(p.host, want.Name)
		if slices.ContainsFunc(paths, func(path string) bool { return loaded[path] != "" || started[want.Name][path] != "" }) {
			units = append(units, want.Name)
		}
		err = errors.Join(err, loadErr)
	}
	return units, err
}

// drifted reports whether a file differs from the hash recorded for a unit. It is false for a link, whose recorded hash is that of its
// target.
func drifted(f converge.SavedFile, recordedHash string) bool {
	switch {
	case recordedHash == "", f.Link != "":
		return false
	case f.Absent:
		return recordedHash != Absent
	}
	return recordedHash != Sum(f.Content)
}

// addToTrial adds a snapshot to a unit's trial. It begins a new trial, fresh, if the previous one is over.
func (p *Pool) addToTrial(ctx context.Context, unit string, snapshot conffile.Snapshot, fresh Trial) error {
	// A unit that is neither installed nor running has no working state to return to.
	if u, err := p.host.Units.Unit(ctx, unit); err != nil || u.Load == "not-found" && !u.Runs() {
		return err
	}
	t, err := TrialOf(p.host, unit)
	if err != nil {
		return err
	}
	status, err := p.vitals.Look(ctx, unit)
	switch {
	// A rejection that is in force must not be overwritten by a new trial.
	case err != nil, p.StillRejected(t):
		return err
	// Sound means that the unit is serving, and none of its parts is down or in a crash loop.
	case t.Open() && (t.Given.IsZero() || !status.Sound()): // The last change is unproven, so keep the older snapshots.
		t.Given = time.Time{}
	case status.Sound(), t.Rejection != nil: // The current files work, or were restored by a rollback.
		fresh.Accepted, fresh.Run, fresh.Suspects = map[string]conffile.Snapshot{}, status.Run, t.Suspects
		t = fresh
	default: // There is no working version to go back to.
		return nil
	}
	t.Attempt = p.attempt()
	t.add(snapshot)
	return t.Save(p.host, unit)
}

// add keeps a snapshot, unless the trial has an older one of the path.
func (t *Trial) add(snapshot conffile.Snapshot) {
	if _, kept := t.Accepted[snapshot.File.Path]; !kept {
		t.Accepted[snapshot.File.Path] = snapshot
	}
}

// SameChange reports whether a trial is open, and belongs to the desired state.
func (p *Pool) SameChange(t Trial) bool { return t.Open() && t.Attempt == p.attempt() }

// Reject ends a trial with the failure of a unit.
func (p *Pool) Reject(t *Trial, by string, why converge.Failure) {
	t.Rejection, t.By, t.Attempt = &why, by, p.attempt()
}

// StillRejected reports whether a trial was rejected and the desired state has not changed since.
func (p *Pool) StillRejected(t Trial) bool { return t.Rejection != nil && t.Attempt == p.attempt() }

// Refusal returns the error that converging reports while the trial's rejection is in force.
func (t *Trial) Refusal() error {
	return &converge.Refusal{Subject: "service/" + t.By, Why: *t.Rejection, Final: true}
}

// Refusal returns an error if a change to the path was rolled back and must not be retried yet, and otherwise nil.
func (p *Pool) Refusal(path string) error {
	rejected, err := p.Rejected()
	for _, t := range rejected {
		if _, kept := t.Accepted[path]; kept {
			return t.Refusal()
		}
	}
	return err
}

// Rejected returns the trials whose rejection is in force.
func (p *Pool) Rejected() (rejected []Trial, err error) {
	units, err := conffile.List(p.host, trialDir, "*")
	for _, unit := range units {
		t, err := TrialOf(p.host, unit)
		if err != nil {
			return nil, err
		}
		if p.StillRejected(t) {
			rejected = append(rejected, t)
		}
	}
	return rejected, err
}

// attemptOf returns a fingerprint of everything that justifies retrying a rejected change. It covers all of the pool's settings,
// because the fix may be a package or a directory, and the operator's requests to retry. If templates list pool members, it covers the
// members too, because a new member may have had no address yet.
func attemptOf(s *desired.State) string {
	var templates []string
	for _, f := range s.Pool.GetFiles() {
		templates = append(templates, f.GetTemplate())
		for _, part := range f.GetParts().GetParts() {
			if part.Render {
				templates = append(templates, part.Line, part.Block)
			}
		}
	}
	for _, u := range s.Pool.GetServices() {
		if u.Render {
			templates = append(templates, u.GetContent(), u.GetOverride())
		}
	}
	all, _ := proto.MarshalOptions{Deterministic: true}.Marshal(s.Pool) // It was decoded from bytes.
	if slices.ContainsFunc(templates, func(text string) bool { return tmpl.ReadsMembers(text) || len(tmpl.Pools(text)) > 0 }) {
		all = append(all, s.Hash...)
	}
	return fmt.Sprint(Sum(all), "/", s.Machine.GetRetries())
}

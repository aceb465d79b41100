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
	// trialLasts is how long after a unit got new files its failure is blamed on them. Later it may have done work that the previous
	// files know nothing of.
	trialLasts = 2 * time.Minute
)

// Trial is the latest change of the files of a unit that served. The zero value is none.
type Trial struct {
	// Accepted holds what the change has replaced. Started and Loaded are the unit's records of that time, and Run is its run.
	Accepted map[string]conffile.Snapshot `json:"accepted,omitempty"`
	Started  map[string]string            `json:"started,omitempty"`
	Loaded   map[string]string            `json:"loaded,omitempty"`
	Run      string                       `json:"run,omitempty"`
	// Given is when the unit was first started or reloaded with the change.
	Given time.Time `json:"given,omitzero"`

	// Rejection is why the change was taken back. It stands while the machine's desired state is the same Attempt.
	Rejection *converge.Failure `json:"rejection,omitempty"`
	Attempt   string            `json:"attempt,omitempty"`
	// ReloadOwed and RestartOwed mean that the unit has yet to take the restored files.
	ReloadOwed  bool `json:"reloadOwed,omitempty"`
	RestartOwed bool `json:"restartOwed,omitempty"`
	// Tainted is the last run that began before the files were restored.
	Tainted string `json:"tainted,omitempty"`

	// Suspects are the hashes of the files with which a reload has failed. They outlast the trial, until the unit takes a change.
	Suspects map[string]string `json:"suspects,omitempty"`
}

// TrialOf returns a unit's trial.
func TrialOf(h *host.Host, unit string) (t Trial, err error) {
	err = conffile.LoadJSON(h, trialDir+unit, maxTrial, &t)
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
	return len(t.Accepted) > 0 && t.Rejection == nil && (t.Given.IsZero() || time.Since(t.Given) < trialLasts)
}

// Replaced returns the accepted files that are not in place.
func (t *Trial) Replaced(h *host.Host) (list []conffile.Snapshot) {
	for _, snapshot := range t.Accepted {
		if snapshot.Differs(h) {
			list = append(list, snapshot)
		}
	}
	return list
}

// PruneTrials removes the trials that are over, whose copies may hold earlier secrets. The machine must be as desired.
func PruneTrials(h *host.Host) error {
	units, err := conffile.List(h, trialDir, "*")
	for _, unit := range units {
		if t, _ := TrialOf(h, unit); !t.Open() || t.Given.IsZero() {
			err = errors.Join(err, conffile.Remove(h, trialDir+unit))
		}
	}
	return err
}

// Keep saves a path that is about to change, for the units that watch it and for those named.
func (p *Pool) Keep(ctx context.Context, path string, named ...string) error {
	if strings.HasPrefix(path, "/run/") || strings.HasPrefix(path, "/dev/shm/") {
		return nil // It may be a secret that is meant to stay off the disk.
	}
	started, err := New(p.host).Units()
	if err != nil {
		return err
	}
	for _, want := range p.services {
		loaded, err := Loaded(p.host, want.Name)
		if err != nil {
			return err
		}
		had := cmp.Or(loaded[path], started[want.Name][path])
		watches := had != "" || restartedFor(want, path) || reloadedFor(want, path) || slices.Contains(named, want.Name)
		if !watches || !want.Running || !Serves(want.Name) || host.IsTemplate(want.Name) {
			continue
		}
		snapshot, ok := conffile.TakeSnapshot(p.host, path)
		if !ok || drifted(snapshot.File, had) {
			continue
		}
		if err := p.keep(ctx, want.Name, snapshot, Trial{Started: started[want.Name], Loaded: loaded}); err != nil {
			return fmt.Errorf("cannot save %s for %s: %w", path, want.Name, err)
		}
	}
	return nil
}

// Users returns the units that were last started or reloaded with one of the paths.
func (p *Pool) Users(paths []string) (units []string, err error) {
	started, err := New(p.host).Units()
	for _, want := range p.services {
		loaded, loadErr := Loaded(p.host, want.Name)
		if slices.ContainsFunc(paths, func(path string) bool { return loaded[path] != "" || started[want.Name][path] != "" }) {
			units = append(units, want.Name)
		}
		err = errors.Join(err, loadErr)
	}
	return units, err
}

// drifted reports whether a file is not the one that a unit had. The hash of a link is that of its target, and says nothing.
func drifted(f converge.SavedFile, had string) bool {
	switch {
	case had == "", f.Link != "":
		return false
	case f.Absent:
		return had != Absent
	}
	return had != Sum(f.Content)
}

// keep adds a snapshot to a unit's trial, or to the fresh one if the unit has accepted its present files.
func (p *Pool) keep(ctx context.Context, unit string, snapshot conffile.Snapshot, fresh Trial) error {
	if u, err := p.host.Units.Unit(ctx, unit); err != nil || u.Load == "not-found" && !u.Runs() {
		return err
	}
	t, err := TrialOf(p.host, unit)
	if err != nil {
		return err
	}
	status, err := p.vitals.Look(ctx, unit)
	switch {
	case err != nil, p.Stands(t):
		return err
	case t.Open() && (t.Given.IsZero() || !status.Sound()):
		t.Given = time.Time{}
	case status.Sound(), t.Rejection != nil:
		fresh.Accepted, fresh.Run, fresh.Suspects = map[string]conffile.Snapshot{}, status.Run, t.Suspects
		t = fresh
	default:
		return nil
	}
	if _, kept := t.Accepted[snapshot.File.Path]; !kept {
		t.Accepted[snapshot.File.Path] = snapshot
	}
	return t.Save(p.host, unit)
}

// Reject ends a trial with a failure.
func (p *Pool) Reject(t *Trial, why converge.Failure) { t.Rejection, t.Attempt = &why, p.attempt() }

// Stands reports whether a trial has ended in a rejection of what is still desired.
func (p *Pool) Stands(t Trial) bool { return t.Rejection != nil && t.Attempt == p.attempt() }

// Refusal returns the error with which a rejection fails the machine's runs.
func (t *Trial) Refusal(unit string) error {
	return &converge.Refusal{Subject: "service/" + unit, Why: *t.Rejection, Final: true}
}

// Refusal returns why a path must keep its accepted content, or nil.
func (p *Pool) Refusal(path string) error {
	units, err := conffile.List(p.host, trialDir, "*")
	for _, unit := range units {
		t, err := TrialOf(p.host, unit)
		if err != nil {
			return err
		}
		if _, kept := t.Accepted[path]; kept && p.Stands(t) {
			return t.Refusal(unit)
		}
	}
	return err
}

// attemptOf identifies all that could make a unit accept what it has rejected: any change of the pool, since the cure may be a package
// or a directory, a request to retry, and the members if templates list them, since a new one may have had no address yet.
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

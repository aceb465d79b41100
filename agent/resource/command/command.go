package command

import (
	"context"
	"crypto/rand"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/render"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// stateDir has these files for each command: NAME.note, which says how far it got; NAME.log, the output of its last run; NAME.scope,
	// the unit of a run in progress; NAME.ran, which changes after each success and so restarts services; and NAME.paths.
	stateDir = conffile.StateDir + "/commands/"
	// completed begins the note of a command that has succeeded. The hash of its inputs follows.
	completed = "completed "
	// benefitOfDoubt is how long a test that has held may fail before the script runs again. Its service may be restarting.
	benefitOfDoubt = 30 * time.Second
)

// step is what a command needs next.
type step int

const (
	nothing step = iota
	run
	// record notes as done what a run that did not end well has brought about nevertheless.
	record
	// wait leaves time to the services that the command follows.
	wait
	// halfDone, inVain and noAccount need a person or another manifest.
	halfDone
	inVain
	noAccount
)

// finding is the result of a look at a command.
type finding struct {
	step step
	why  string
	*job
}

type command struct {
	host     *host.Host
	state    *desired.State
	want     *agentv1.Command
	after    []string
	renderer *render.Renderer
	accounts *accounts.Reader

	// found is the result of the last Check, so that Interrupts and Apply agree with it.
	found finding
	// held means that the guard has held under this state, and doubted is when it was first seen to fail since.
	held    bool
	doubted time.Time
}

// Name implements converge.Resource.
func (c *command) Name() string { return "command/" + c.want.Name }

// After implements converge.Ordered.
func (c *command) After() []string { return c.after }

// New implements converge.Newcomer: a guard may fail only because a package or a file system is waiting for its turn.
func (c *command) New(context.Context) (bool, error) { return true, nil }

func (c *command) file(ending string) once.Note {
	return once.Note{Host: c.host, Path: stateDir + c.want.Name + ending}
}

// Check implements converge.Resource.
func (c *command) Check(ctx context.Context) (diff converge.Diff, err error) {
	c.found, err = c.look(ctx)
	return converge.Diff{Text: c.found.why}, err
}

// Foresee implements converge.Dependent.
func (c *command) Foresee(differs func(resource string) bool) converge.Diff {
	for _, file := range slices.Concat(c.want.RunOn, c.want.AlsoRunOn) {
		if differs("file/"+file) || differs("download/"+file) || differs("certificate/"+path.Dir(file)) {
			c.found.step, c.found.why = run, "the script runs if the content of "+file+" changes"
			break
		}
	}
	return converge.Diff{Text: c.found.why}
}

func (c *command) look(ctx context.Context) (finding, error) {
	j, err := c.prepare(ctx)
	if err != nil {
		return finding{}, err
	}
	if j.missing != nil {
		return finding{noAccount, j.missing.Error(), j}, nil
	}
	note, err := c.file(".note").Read()
	if err != nil {
		return finding{}, err
	}
	down, shaky, err := c.services(ctx)
	if err != nil {
		return finding{}, err
	}
	if down != "" && c.want.Test != "" {
		return finding{wait, "its test needs " + down + ", which is not running", j}, nil
	}
	holds, err := c.holds(ctx, j)
	if err != nil {
		return finding{}, err
	}
	doubt := c.doubt(holds, j.done(note))
	next, why := c.decide(j, holds, note)
	if next == run && (down != "" || !holds && c.want.Test != "" && (shaky || doubt)) {
		next = wait
	}
	return finding{next, why, j}, nil
}

// decide weighs the guard against the note.
func (c *command) decide(j *job, holds bool, note string) (step, string) {
	lack := "its test fails"
	if c.want.Creates != "" {
		lack = c.want.Creates + " has no data"
	}
	unfinished := strings.HasPrefix(note, once.Unfinished)
	switch {
	case !holds && note == once.Misplaced+j.attempt:
		return inVain, "the script has succeeded, but " + lack
	case !holds:
		return run, lack + ", so the script runs"
	case note == once.Misplaced+j.attempt:
		return record, "its guard holds now"
	case c.want.Reruns && !j.done(note):
		return run, "its inputs are new, so the script runs"
	case unfinished && c.want.Test != "", strings.HasPrefix(note, once.Misplaced):
		return record, "its guard holds now"
	case note == once.Unfinished+j.attempt:
		return halfDone, "the script failed or was interrupted, and left data in " + c.want.Creates
	case unfinished:
		return run, "the script has changed since it failed, so it runs"
	}
	return nothing, ""
}

// services returns one of the services that the command follows if it is down, and whether one has only just come up.
func (c *command) services(ctx context.Context) (down string, shaky bool, err error) {
	for _, unit := range c.want.After {
		u, err := c.host.Units.Unit(ctx, unit)
		if err != nil {
			return "", false, err
		}
		status, err := c.state.Monitor(c.host).Look(ctx, unit)
		if err != nil {
			return "", false, err
		}
		if !u.Runs() && !u.Ended() || len(status.Down) > 0 {
			return unit, false, nil
		}
		shaky = shaky || status.Shaky
	}
	return "", shaky, nil
}

// doubt reports whether a guard that asks a service has stopped holding too recently to be believed. Done means that the script has
// succeeded with today's inputs; with others, such as a new password, the guard is expected to fail.
func (c *command) doubt(holds, done bool) bool {
	if holds {
		c.held, c.doubted = true, time.Time{}
		return false
	}
	if c.doubted.IsZero() {
		c.doubted = time.Now()
	}
	return (c.held || done) && len(c.want.After) > 0 && time.Since(c.doubted) < benefitOfDoubt
}

func (c *command) holds(ctx context.Context, j *job) (bool, error) {
	if c.want.Creates != "" {
		return once.HasData(c.host, c.want.Creates)
	}
	return c.test(ctx, j)
}

// Interrupts implements converge.Interrupting. A script may do anything to the services.
func (c *command) Interrupts(ctx context.Context) (string, error) {
	if c.found.step != run {
		return "", nil
	}
	return starts.Of(c.state, c.host).Under(ctx, "run command "+c.want.Name, c.found.why)
}

// Apply implements converge.Resource.
func (c *command) Apply(ctx context.Context) error {
	f, note := c.found, c.file(".note")
	switch f.step {
	case nothing:
		return nil
	case wait:
		return fmt.Errorf("%w for %s to be ready", converge.ErrPending, strings.Join(c.want.After, ", "))
	case noAccount:
		return f.missing
	case halfDone:
		return c.failure(ctx, f.why, "correct the script, or empty that path to try again, or remove "+note.Path+" to use the data")
	case inVain:
		return c.failure(ctx, f.why, "correct the guard or the script, or remove "+note.Path+" to try again")
	case run:
		work := func() error { return shipped.Accepting(c.host, func() error { return c.run(ctx, f.job) }) }
		holds, err := note.Attempt(f.attempt, f.attempt, work, func() (bool, error) { return c.holds(ctx, f.job) })
		if err != nil {
			return err
		}
		if !holds {
			return errs.New(errs.Invalid, "the script has succeeded, but its guard does not hold").WithHint("correct the guard or the script")
		}
	}
	// In this order, a crash cannot lose the restart of a service.
	if err := c.file(".ran").Write(rand.Text() + "\n"); err != nil {
		return err
	}
	if err := c.savePaths(f.paths); err != nil {
		return err
	}
	return note.Write(completed + f.inputs)
}

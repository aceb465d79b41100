package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// dumpName is the one file in the snapshot of a dump.
	dumpName = "/dump"
	// afterWithin bounds the start of the services and the script after.
	afterWithin = 10 * time.Minute
)

// save makes a snapshot and notes the result.
func (j *Job) save(ctx context.Context) error {
	if !j.saves() {
		j.say("%s is not backed up", j.State.Machine.GetName())
		return nil
	}
	r, err := j.prepare(ctx)
	if err != nil {
		return cmp.Or(err, j.note(func(r *record) { r.SaveError = j.text(err) }))
	}
	if err := j.note(func(r *record) { r.Begun = true }); err != nil {
		return err
	}
	running := j.running(ctx, j.want().Stop) // One that the agent keeps down may lack its data.
	err = j.script(ctx, "before", j.want().Before, nil, nil)
	if err == nil && len(j.want().Stop) > 0 {
		err = j.stop(ctx, j.want().Stop)
	}
	if err == nil {
		err = r.backUp(ctx)
	}
	return j.conclude(ctx, err, running)
}

// prepare finds what would fail before a service is disturbed.
func (j *Job) prepare(ctx context.Context) (*repository, error) {
	half, _ := j.halfLoaded().Read() // The record beside it would fail too.
	if why := cmp.Or(j.unfinished(), half); why != "" {
		return nil, errors.New(why)
	}
	r, err := j.repository(ctx)
	if err == nil {
		err = r.open(ctx)
	}
	if err == nil && (len(j.want().Stop) > 0 || j.want().Before != "") {
		err = r.run(ctx, nil, nil, "cat", "config") // This waits for a prune.
	}
	return r, err
}

// conclude does what follows every backup, and notes the first failure.
func (j *Job) conclude(ctx context.Context, err error, stopped []string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), afterWithin)
	defer cancel()
	err = cmp.Or(err, j.start(ctx, stopped), j.script(ctx, "after", j.want().After, nil, nil))
	return cmp.Or(err, j.note(func(r *record) { r.Begun, r.SaveError = false, j.text(err) }))
}

var savedLine = regexp.MustCompile(`(?m)^snapshot ([0-9a-f]{8}) saved`)

func (r *repository) backUp(ctx context.Context) (err error) {
	for _, path := range r.want().Paths {
		if err := r.checkSource(path); err != nil {
			return err
		}
	}
	args := []string{"backup", "--host=" + r.State.Machine.GetName()}
	for _, tag := range r.tags() {
		args = append(args, "--tag="+tag)
	}
	var said tail
	began, out := time.Now(), io.MultiWriter(&said, r.Out)
	if r.want().Dump != "" {
		err = r.pipeDump(ctx, out, append(args, "--stdin", "--stdin-filename="+dumpName[1:]))
	} else {
		for _, pattern := range append([]string{workPrefix + "*"}, r.want().Exclude...) {
			args = append(args, "--exclude="+pattern)
		}
		err = r.run(ctx, nil, out, slices.Concat(args, r.want().Paths, r.accountFiles())...)
	}
	switch saved := savedLine.FindStringSubmatch(said.String()); {
	case saved == nil && says(err, saysFull):
		return fmt.Errorf("the repository is full: give it more space, or lower backups.keep (%w)", err)
	case saved == nil:
		return because("no snapshot was made", cmp.Or(err, errors.New("restic names none")))
	case err == nil || onlyVanished(err):
		return r.noteSnapshot(saved[1], began)
	case r.withdraw(ctx, saved[1]) != nil:
		return fmt.Errorf("snapshot %s lacks files, and should be forgotten: %w", saved[1], err)
	}
	return because("the snapshot was withdrawn, because it lacks files", err)
}

// withdraw forgets a snapshot or, where nothing may be removed, adds one whose tag says that it does not count.
func (r *repository) withdraw(ctx context.Context, id string) error {
	if len(r.want().Keep) > 0 {
		return r.run(ctx, nil, nil, "forget", id)
	}
	m := r.State.Machine
	return r.run(ctx, strings.NewReader(id), nil, "backup", "--stdin", "--host="+m.Name, "--tag=pool="+m.Pool, "--tag="+withdrawsTag+id)
}

// onlyVanished reports whether restic complains only of files that were deleted while it ran.
func onlyVanished(err error) bool {
	e, ok := errors.AsType[*resticError](err)
	if !ok || e.stderr.cut {
		return false
	}
	for line := range strings.Lines(e.stderr.String()) {
		if strings.HasPrefix(line, "error") && !strings.Contains(line, "no such file or directory") {
			return false
		}
	}
	return strings.Contains(e.stderr.String(), "no such file or directory")
}

// pipeDump feeds a dump to restic, which makes a snapshot of whatever it has when its input ends. So that ends only after a success.
func (r *repository) pipeDump(ctx context.Context, out io.Writer, args []string) error {
	input, feed, err := os.Pipe()
	if err != nil {
		return err
	}
	defer feed.Close()
	ctx, stop := context.WithCancelCause(ctx)
	var dumping sync.WaitGroup
	dumping.Go(func() {
		if err := r.dump(ctx, feed); err != nil {
			stop(err)
		} else {
			feed.Close()
		}
	})
	err = r.run(ctx, input, out, args...)
	stop(err)
	input.Close()
	dumping.Wait()
	if err != nil {
		return context.Cause(ctx) // It is the first of the two failures.
	}
	return nil
}

// dump runs the script of that name.
func (j *Job) dump(ctx context.Context, to io.Writer) error {
	from, stdout, err := os.Pipe()
	if err != nil {
		return err
	}
	ended := make(chan error)
	go func() {
		err := j.script(ctx, "dump", j.want().Dump, nil, stdout)
		stdout.Close()
		ended <- err
	}()
	defer context.AfterFunc(ctx, func() { from.Close() })() // What the script has left behind may hold the pipe.
	n, err := io.Copy(to, from)
	from.Close()
	failure := <-ended
	if err = cmp.Or(context.Cause(ctx), err, failure); err == nil && n == 0 {
		return errors.New("the script dump wrote nothing to its standard output")
	}
	return err
}

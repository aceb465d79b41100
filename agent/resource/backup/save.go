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
	a, err := j.prepare(ctx)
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
		err = a.backUp(ctx)
	}
	errResume := j.resume(ctx, running)
	if err == nil {
		err = a.judge(ctx)
	}
	return j.conclude(cmp.Or(err, errResume))
}

// prepare finds what would fail before a service is disturbed.
func (j *Job) prepare(ctx context.Context) (*attempt, error) {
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
	if err != nil {
		return nil, err
	}
	filter := []string{"--tag=pool=" + j.State.Machine.GetPool()}
	if !j.want().FirstOnly {
		filter = append(filter, "--host="+j.State.Machine.GetName())
	}
	listing, err := r.snapshots(ctx, filter...)
	own := slices.DeleteFunc(annotate(listing), func(s snapshot) bool { return !slices.Contains(s.Tags, j.uidTag()) })
	return &attempt{repository: r, earlier: own, gaps: map[string]string{}}, err
}

// resume does what follows every backup, and returns the first failure.
func (j *Job) resume(ctx context.Context, stopped []string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), afterWithin)
	defer cancel()
	return cmp.Or(j.start(ctx, stopped), j.script(ctx, "after", j.want().After, nil, nil))
}

// conclude notes how a backup has ended.
func (j *Job) conclude(err error) error {
	return cmp.Or(err, j.note(func(r *record) { r.Begun, r.SaveError = false, j.text(err) }))
}

var savedLine = regexp.MustCompile(`(?m)^snapshot ([0-9a-f]{8}) saved`)

// backUp makes a snapshot of the paths that can be saved. A dump stands for all paths, so it needs all of them.
func (a *attempt) backUp(ctx context.Context) (err error) {
	a.made = snapshot{Time: time.Now(), Hostname: a.State.Machine.GetName(), Tags: append(a.tags(), makerTag+a.maker())}
	for _, path := range a.want().Paths {
		if err := a.checkSource(path); err != nil {
			a.gaps[path] = err.Error()
		} else {
			a.made.Paths = append(a.made.Paths, path)
		}
	}
	if len(a.gaps) > 0 && (a.made.Paths == nil || a.want().Dump != "") {
		return errors.New("no snapshot was made: " + a.describeGaps())
	}
	args := []string{"backup", "--host=" + a.made.Hostname}
	for _, tag := range a.made.Tags {
		args = append(args, "--tag="+tag)
	}
	var said tail
	out := io.MultiWriter(&said, a.Out)
	if a.want().Dump != "" {
		err = a.pipeDump(ctx, out, append(args, "--stdin", "--stdin-filename="+dumpName[1:]))
	} else {
		for _, pattern := range append([]string{workPrefix + "*"}, a.want().Exclude...) {
			args = append(args, "--exclude="+pattern)
		}
		err = a.run(ctx, nil, out, slices.Concat(args, a.made.Paths, a.accountFiles())...)
	}
	saved := savedLine.FindStringSubmatch(said.String())
	switch {
	case saved == nil && says(err, saysFull):
		return fmt.Errorf("the repository is full: give it more space, or lower backups.keep (%w)", err)
	case saved == nil:
		return because("no snapshot was made", cmp.Or(err, errors.New("restic names none")))
	}
	if a.made.ID = saved[1]; err != nil && !a.noteUnreadable(err) {
		return a.reject(ctx, because("it lacks files", err))
	}
	return nil
}

// withdraw forgets a snapshot or, where nothing may be removed, adds one whose tag says that it does not count.
func (r *repository) withdraw(ctx context.Context, id string) error {
	if len(r.want().Keep) > 0 {
		return r.run(ctx, nil, nil, "forget", id)
	}
	m := r.State.Machine
	return r.run(ctx, strings.NewReader(id), nil, "backup", "--stdin", "--host="+m.Name, "--tag=pool="+m.Pool, "--tag="+withdrawsTag+id)
}

// noteUnreadable adds a gap for each path with a file that restic could not read. A file that was deleted while it ran is no gap.
// It reports whether the two explain all of restic's failure.
func (a *attempt) noteUnreadable(err error) (explained bool) {
	e, ok := errors.AsType[*resticError](err)
	if !ok || e.stderr.cut {
		return false
	}
	for line := range strings.Lines(e.stderr.String()) {
		if strings.Contains(line, "no such file or directory") {
			explained = true
		} else if strings.HasPrefix(line, "error") {
			i := slices.IndexFunc(a.sources(), func(path string) bool {
				return strings.Contains(line, " "+path+"/") || strings.Contains(line, " "+path+":")
			})
			if i < 0 {
				return false
			}
			path, cause := a.sources()[i], strings.TrimSpace(strings.TrimPrefix(line, "error:"))
			a.gaps[path], explained = cmp.Or(a.gaps[path], "not all of "+path+" can be read: "+cause), true
		}
	}
	return explained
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

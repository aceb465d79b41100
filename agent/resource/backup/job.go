package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	stateDir = conffile.StateDir + "/backup/"
	// maxState bounds the files in it.
	maxState = 1 << 20
	// stagger separates the starts of two slots.
	stagger = 3 * time.Second
)

// Usage lists the verbs.
const Usage = "run | save | last | prune | accept | list | fetch ID [POOL] | stop ID | restore ID [RUN] | put-back RUN | " +
	"discard | drill ID | restic ARGUMENTS"

// Job does one thing with a machine's backups.
type Job struct {
	Host  *host.Host
	State *desired.State
	// Out gets the progress, and what scripts print.
	Out io.Writer
	// Isolate cuts a drill's machine off from all but the servers.
	Isolate func(context.Context) error

	// runName is the run that has asked for a restore, if any.
	runName string
	// unreadable is restic's warning that it has left snapshots out of a list, or "".
	unreadable string
}

func (j *Job) want() *agentv1.Backups { return j.State.Pool.GetBackups() }

func (j *Job) say(format string, args ...any) { fmt.Fprintf(j.Out, format+"\n", args...) }

// saves reports whether this machine is to be backed up.
func (j *Job) saves() bool {
	if j.want() == nil || j.want().Standby || j.State.Machine.GetBesideSlot() {
		return false
	}
	return !j.want().FirstOnly || once.Predecessor(j.State) == nil
}

// Do carries out a verb of [Usage]. Its error is one line without secrets.
func (j *Job) Do(ctx context.Context, verb string, args ...string) error {
	if j.want() == nil {
		return fmt.Errorf("%s has no backups yet: see `provisionr rollout status %s`", j.State.Machine.GetName(), j.State.Machine.GetPool())
	}
	id := cmp.Or(cmp.Or(args...), latest)
	var work func(context.Context) error
	switch verb {
	case "list":
		return j.masked(j.list(ctx))
	case "restic":
		return j.masked(j.byHand(ctx, args))
	case "run":
		times.Sleep(ctx, j.delay())
		work = func(ctx context.Context) error { return cmp.Or(j.save(ctx), j.prune(ctx)) }
	case "save":
		work = j.save
	case "accept":
		work = j.accept
	case "last":
		work = j.last
	case "prune":
		work = j.prune
	case "fetch":
		if m := j.State.Machine; len(args) > 1 && args[1] != m.Pool {
			return fmt.Errorf("%s is not in pool %s: run `provisionr backup restore %[1]s`", m.Name, args[1])
		}
		work = func(ctx context.Context) error { return j.fetchAnew(ctx, id) }
	case "stop":
		work = func(ctx context.Context) error { return j.stopForRestore(ctx, id) }
	case "put-back":
		work = func(ctx context.Context) error { return j.putBack(ctx, id) }
	case "restore":
		if len(args) > 1 {
			j.runName = args[1]
		}
		work = func(ctx context.Context) error { return j.restore(ctx, id) }
	case "discard":
		work = func(context.Context) error { return j.discard() }
	case "drill":
		work = func(ctx context.Context) error { return j.drill(ctx, id) }
	default:
		return errors.New("usage: provisionr-agent backup " + Usage)
	}
	for waited := false; ; waited = true {
		if err := j.alone(ctx, work); !errors.Is(err, errBusy) || !times.Sleep(ctx, time.Second) {
			return err
		} else if !waited {
			j.say("waiting: %v", err)
		}
	}
}

func (j *Job) delay() time.Duration {
	if j.want().FirstOnly {
		return 0
	}
	return time.Duration(j.State.Machine.GetIndex()-1) * stagger % max(stagger, j.want().Spread.AsDuration())
}

var errBusy = errors.New("another backup or restore is running on this machine")

// alone does some work within the time limit, or fails with errBusy.
func (j *Job) alone(ctx context.Context, work func(context.Context) error) error {
	held, err := lock(filepath.Join(j.Host.Root, stateDir), syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return errBusy
	} else if err != nil {
		return err
	}
	defer held.Close()
	limit := j.want().Timeout.AsDuration()
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not done within backups.timeout, %s", limit))
	defer cancel()
	return j.masked(work(ctx))
}

// lock makes a directory and locks it until the result is closed.
func lock(dir string, flags int) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|flags); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (j *Job) masked(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(j.text(err))
}

// text returns an error without secrets, or "" for nil.
func (j *Job) text(err error) string {
	if err == nil {
		return ""
	}
	return j.Host.Masks().Replace(err.Error())
}

package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/agent/resource/internal/render"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/times"
)

const (
	// plainPassword is that of a pool without a secret, whose repository only root can read.
	plainPassword = "provisionr"
	// openWithin cuts short the retries of restic, which last a quarter of an hour since 0.17.
	openWithin = 45 * time.Second
	// createdWithin is how long a machine waits for another to create the repository.
	createdWithin = 2 * time.Minute
	retryEvery    = 5 * time.Second
)

// repository runs restic. It uses nothing that 0.11 lacks, the release in Debian 11.
type repository struct {
	*Job
	url string
	env []string
}

func installed() bool {
	_, err := exec.LookPath("restic")
	return err == nil
}

func (j *Job) repository(ctx context.Context) (*repository, error) {
	url, _, errURL := render.New(j.original()).Template(ctx, "the repository", j.want().Repository)
	env, errEnv := j.environment(ctx)
	password, err := []byte(plainPassword), cmp.Or(errURL, errEnv)
	if name := j.want().Secret; name != "" && err == nil {
		if password, err = j.State.Secrets.Secret(ctx, name); err != nil {
			err = fmt.Errorf("the password is missing: run `provisionr secret set %s` (%w)", name, err)
		}
	}
	// restic trims a password file in the same way.
	env = append(env, "RESTIC_REPOSITORY="+string(url), "RESTIC_PASSWORD="+strings.TrimSpace(string(password)))
	defaults := []string{"RESTIC_CACHE_DIR=" + filepath.Join(j.Host.Root, "/var/cache/restic"), "RESTIC_PROGRESS_FPS=0.1"}
	return &repository{j, string(url), append(defaults, env...)}, err
}

// name identifies the repository without the password that its URL may have.
func (r *repository) name() string { return starts.Sum([]byte(r.url)) }

func (r *repository) isDirectory() bool { return filepath.IsAbs(r.url) }

// mayCreate is true on one machine only, since two that create a repository at once ruin it. A directory can be locked instead.
func (r *repository) mayCreate() bool {
	return r.isDirectory() || r.want().Creates && once.Predecessor(r.State) == nil
}

// settings changes with all that decides whether the repository opens.
func (r *repository) settings() string {
	own := slices.DeleteFunc(slices.Clone(r.env), func(v string) bool { return strings.HasPrefix(v, "PATH=") })
	return starts.Sum(fmt.Appendf(nil, "%q", own))
}

// resticError is a failure of restic. Releases before 0.17 tell its kinds apart only in words.
type resticError struct {
	error
	stderr tail
}

// saysMissing matches only a store's answer that it has no repository, because that lets a service start without data. From 0.17 on restic
// gives a verdict of its own, but not for a missing bucket or container, which 0.18.1 asks for again until it is interrupted.
var saysMissing = regexp.MustCompile(`Fatal: repository does not exist|unable to open config file: (` + strings.Join([]string{
	`(Stat: )?stat .*/config: no such file or directory`,                        // a directory
	`Lstat: file does not exist`,                                                // sftp
	`<config/\w*> does not exist`,                                               // rest and rclone
	`Stat: The specified (key|bucket) does not exist`,                           // s3
	`Stat: b2_\w+: 404`,                                                         // b2
	`service.Objects.Get: (storage: object doesn't exist|googleapi: Error 404)`, // gs
	`conn.Object: Object Not Found`,                                             // swift
	`blob.GetProperties: .*The specified (blob|container) does not exist`,       // azure, up to 0.14
	`blob.GetProperties: (?s:.*)ERROR CODE: (Blob|Container)NotFound`,           // azure
}, "|") + `)|(?s:The specified (bucket|container) does not exist.*unable to open config file: context canceled)`)

// saysCredentials matches a store's refusal of a key.
var saysCredentials = regexp.MustCompile(`(?i)(Fatal: |Stat\(<config/>\)).*(access key id|request signature|access denied|` +
	`authorization failed|operation forbidden|(response \(|StatusCode=|Error )40[13])|RESPONSE 40[13]`)

// saysUnreadable matches the warnings with which restic leaves snapshots out of a list, and still succeeds.
var saysUnreadable = regexp.MustCompile(`(could not|failed to) load snapshot.*|Ignoring ".*`)

var (
	saysLocked   = regexp.MustCompile(`repository is already locked`)
	saysPassword = regexp.MustCompile(`wrong password`)
	saysFull     = regexp.MustCompile(`(?i)no space left|quota.?exceeded|insufficient.?storage|storage.?full`)
	saysNoCause  = regexp.MustCompile(`^There were|context canceled`)
	fatalLine    = regexp.MustCompile(`Fatal: (.*)`)
)

func says(err error, words *regexp.Regexp) bool {
	e, ok := errors.AsType[*resticError](err)
	return ok && words.Match(e.stderr.data)
}

func (e *resticError) Unwrap() error { return e.error }

func (e *resticError) Error() string {
	line, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(e.stderr.String()), "ignoring error for "), "\n")
	if fatal := fatalLine.FindStringSubmatch(e.stderr.String()); fatal != nil && !saysNoCause.MatchString(fatal[1]) {
		line = fatal[1]
	}
	switch exit, _ := errors.AsType[*exec.ExitError](e.error); {
	case says(e, saysPassword):
		return "the password is wrong: set the secret that backups.secret names to that of the repository, or see `provisionr backup default`"
	case says(e, saysCredentials):
		return "the store refuses the credentials: correct the key in backups.environment or backups.repository, or its permissions (" + line + ")"
	case exit != nil && exit.Exited() && line != "":
		return line
	}
	return strings.TrimSuffix(fmt.Sprintf("restic: %v: %s", e.error, line), ": ")
}

// run runs restic. While the repository is locked it waits, and removes the locks that restic finds stale: those that nobody has
// refreshed for 30 minutes, and those of this host whose process is gone.
func (r *repository) run(ctx context.Context, stdin io.Reader, stdout io.Writer, args ...string) error {
	for attempt := 0; ; attempt++ {
		e, cmd := &resticError{}, command(ctx, r.env, append([]string{"restic"}, args...)...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, &e.stderr
		cmd.SysProcAttr.Credential = r.resticCredential()
		if e.error = wait(ctx, cmd); e.error == nil {
			if warning := saysUnreadable.Find(e.stderr.data); warning != nil {
				r.unreadable = string(warning)
			}
			return nil
		}
		if says(e, saysLocked) && attempt%12 == 1 {
			r.say("waiting: %v", e)
		}
		if !says(e, saysLocked) || attempt > 0 && !times.Sleep(ctx, retryEvery) || r.run(ctx, nil, nil, "unlock") != nil {
			return e
		}
	}
}

// reach fails unless the repository answers and takes the password.
func (r *repository) reach(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, openWithin, fmt.Errorf("no answer within %s", openWithin))
	defer cancel()
	err := r.checkMounted(r.url)
	if err == nil {
		err = r.run(ctx, nil, nil, "cat", "config", "--no-lock")
	}
	return because("cannot open the repository", err)
}

// open is reach for a backup: it creates a new repository, and notes the result.
func (r *repository) open(ctx context.Context) error {
	err, name := r.reach(ctx), r.name()
	lost := says(err, saysMissing) && r.record().Known == name
	switch {
	case !says(err, saysMissing):
	case lost:
		err = fmt.Errorf("the repository is gone; if that is meant, run `provisionr backup restic %s -- init`", r.State.Machine.GetName())
	case r.mayCreate():
		err = r.create(ctx)
	default:
		for end := time.Now().Add(createdWithin); says(err, saysMissing) && time.Now().Before(end) && times.Sleep(ctx, retryEvery); {
			err = r.reach(ctx)
		}
	}
	return cmp.Or(err, r.note(func(n *record) {
		n.Lost = n.Lost || lost
		if n.OpenError, n.Tried, n.Opened = r.text(err), r.settings(), time.Now(); err == nil {
			n.Known = name
		}
	}))
}

func (r *repository) create(ctx context.Context) error {
	if r.isDirectory() {
		held, err := lock(r.url, 0)
		if err != nil {
			return err
		}
		defer held.Close()
		if err := r.reach(ctx); !says(err, saysMissing) {
			return err
		}
	}
	return because("cannot create the repository", r.run(ctx, nil, nil, "init"))
}

// byHand runs restic with a person's arguments.
func (j *Job) byHand(ctx context.Context, args []string) error {
	r, err := j.repository(ctx)
	if err != nil {
		return err
	}
	cmd := command(ctx, r.env, append([]string{"restic"}, args...)...)
	cmd.Stdout, cmd.Stderr = j.Out, os.Stderr
	return because("restic", wait(ctx, cmd))
}

// because returns nil for nil.
func because(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, err)
}

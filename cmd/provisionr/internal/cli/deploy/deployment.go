package deploy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
)

// A deployment is the state of one run of `cluster up`, `cluster upgrade` or `cluster down`, which manage the servers listed in a
// cluster file over SSH.
type deployment struct {
	streams          render.Streams
	path, releaseDir string
	yes              bool
	// hasServer is false in the CLI-only build, which cannot install itself as a server.
	hasServer bool

	*file
	hosts hosts
	// scratch is a temporary directory for ssh's control sockets and unpacked archives.
	scratch string
	// releases caches the releases read from this computer, by architecture.
	releases map[string]*release
}

// command adds the common flags and a RunE function to cmd. RunE calls run after it has connected to all hosts and checked them against
// the cluster file.
func (d *deployment) command(o *session.Options, run func(context.Context) error, cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVarP(&d.path, "file", "f", "cluster.yaml", "file that lists the servers")
	session.RegisterYes(cmd, &d.yes)
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("context") || cmd.Flags().Changed("server") {
			return errs.New(errs.Invalid, "--context and --server do not apply: the file says which cluster is meant").WithHint("pass -f FILE")
		}
		d.streams, d.releases = o.Streams, map[string]*release{}
		d.hasServer = slices.ContainsFunc(cmd.Root().Commands(), func(c *cobra.Command) bool { return c.Name() == "server" && c.HasSubCommands() })
		defer d.close()
		err := d.open(cmd.Context())
		if err == nil {
			err = run(cmd.Context())
		}
		if cmd.Context().Err() != nil {
			fmt.Fprintln(d.streams.Err, "interrupted: repeat the command to continue")
			return session.ExitInterrupted
		}
		return err
	}
	return cmd
}

func (d *deployment) releaseFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&d.releaseDir, "release", "", "directory with a release's archives or programs (default: this program and its agents)")
}

// open reads the cluster file, connects to each host over SSH, and collects the host's facts.
func (d *deployment) open(ctx context.Context) error {
	data, err := os.ReadFile(d.path)
	if err != nil {
		return errs.New(errs.NotFound, "cannot read the list of servers: %w", err).WithHint(exampleHint)
	}
	if d.file, err = parseFile(d.path, data); err != nil {
		return err
	}
	if d.sshConfig != "" && !filepath.IsAbs(d.sshConfig) {
		if d.sshConfig, err = filepath.Abs(filepath.Join(filepath.Dir(d.path), d.sshConfig)); err != nil {
			return err
		}
	}
	if _, err := os.Stat(d.sshConfig); d.sshConfig != "" && err != nil {
		return errs.New(errs.NotFound, "cannot use sshConfig of %s: %w", d.path, err).WithHint("give a path that is absolute, or relative to that file")
	}
	// On macOS, $TMPDIR is too long for the path of a socket.
	if d.scratch, err = os.MkdirTemp("/tmp", "provisionr-ssh-"); err != nil {
		return err
	}
	// Connect sequentially, because ssh may prompt the user.
	for i, s := range d.servers {
		fmt.Fprintf(d.streams.Err, "asking %s at %s\n", s.name, s.destination)
		h := &host{server: s}
		if h.shell, err = openShell(ctx, s.destination, d.sshConfig, filepath.Join(d.scratch, strconv.Itoa(i))); err == nil {
			d.hosts = append(d.hosts, h)
			err = h.survey(ctx)
		}
		if err != nil {
			return errs.New(errs.Unavailable, "cannot ask %s, so nothing was changed: %w", s.name, err).
				WithHint("`ssh %s` must lead to root, or to sudo without a password; if the host is lost for good, replace it in %s", s.destination, d.path)
		}
	}
	return d.hosts.checkIdentities()
}

func (d *deployment) close() {
	for _, h := range d.hosts {
		h.shell.close()
	}
	_ = os.RemoveAll(d.scratch) // It contains nothing secret.
}

func (d *deployment) say(format string, args ...any) {
	fmt.Fprintf(d.streams.Out, format+"\n", args...)
}

// A step is one action in the plan that a command shows before it asks for confirmation.
type step struct {
	// what describes the action in the imperative, such as "check the backups".
	what string
	do   func(context.Context) error
}

// confirmAndRun prints the steps as a plan, asks for confirmation, and runs them until one fails.
func (d *deployment) confirmAndRun(ctx context.Context, steps ...step) error {
	if len(steps) == 0 {
		return nil
	}
	d.say("plan for cluster %s:", d.name)
	for _, s := range steps {
		d.say("  %s", s.what)
	}
	if err := session.Confirm(ctx, d.streams, d.yes, "go ahead?"); err != nil {
		return err
	}
	for _, s := range steps {
		if err := d.runStep(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// runStep runs a step, and prints its description and duration.
func (d *deployment) runStep(ctx context.Context, s step) error {
	fmt.Fprintf(d.streams.Err, "%s ...\n", s.what)
	began := time.Now()
	if err := s.do(ctx); err != nil {
		return fmt.Errorf("cannot %s: %w", s.what, err)
	}
	fmt.Fprintf(d.streams.Err, "  done in %.1fs\n", time.Since(began).Seconds())
	return nil
}

type hosts []*host

func (hs hosts) where(keep func(*host) bool) hosts {
	return slices.DeleteFunc(slices.Clone(hs), func(h *host) bool { return !keep(h) })
}

// named returns the host of a server, or nil.
func (hs hosts) named(name string) *host {
	for _, h := range hs {
		if h.name == name {
			return h
		}
	}
	return nil
}

func (hs hosts) String() string {
	var names []string
	for _, h := range hs {
		names = append(names, h.name)
	}
	return strings.Join(names, ", ")
}

// each returns a function that calls work for all hosts concurrently, and joins their errors.
func (hs hosts) each(work func(context.Context, *host) error) func(context.Context) error {
	return func(ctx context.Context) error {
		failures := make([]error, len(hs))
		var group sync.WaitGroup
		for i, h := range hs {
			group.Go(func() {
				if err := work(ctx, h); err != nil {
					failures[i] = fmt.Errorf("%s: %w", h.name, err)
				}
			})
		}
		group.Wait()
		return errors.Join(failures...)
	}
}

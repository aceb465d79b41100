package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxStdin bounds a remote command's standard input, in bytes.
const maxStdin = 1 << 20

type execFlags struct {
	stdin, group, stream bool
	timeout              time.Duration
}

// NewExec returns the command `exec`.
func NewExec(o *session.Options) *cobra.Command {
	var f execFlags
	cmd := &cobra.Command{
		Use:   "exec TARGET... -- COMMAND [ARGUMENT...]",
		Short: "Run a command on machines, through their agents",
		Long: `Run a command on machines (by name, FQDN or ID), on pools, or on all machines (all).

No shell is involved: use "sh -c" for one. With several machines, the command runs on 32 at a time.
Their output is printed in the order of their names, each line after its machine's name, and a summary
goes to standard error. The exit code is the highest of all, or 255 if the command could not be run.

Flags go before the targets. Write a second pool as pool/NAME or after a comma. Slots whose machine
is not running are named and left out. The API lists them in the response header provisionr-left-out.
All targets share one audit record.

Beyond 64 MiB of buffered output, lines are printed as they arrive. After a timeout, Ctrl-C or a lost
connection, all processes of the command get SIGTERM, and SIGKILL ten seconds later.`,
		Example: `  provisionr exec zk-1 -- systemctl status zookeeper
  provisionr exec pool/zk -- sh -c 'printf srvr | nc localhost 2181'
  provisionr exec 'web-[1-3]' db-1 -- uptime
  provisionr exec --group -l env=prod -- uname -r`,
		ValidArgsFunction: object.CompleteSelector(o),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			command := remoteCommand(args)
			if len(command) == 0 {
				return errs.New(errs.Invalid, "cannot run a command: none is given").WithHint("for example provisionr exec %s -- uptime", args[0])
			}
			if strings.HasPrefix(command[0], "-") {
				return errs.New(errs.Invalid, "cannot run %s: it looks like a flag", command[0]).WithHint("put flags before %s", args[0])
			}
			return runExec(ctx, c, o.Streams, f, args[0], command)
		}),
	}
	// Flags of the remote command are not ours, with or without "--".
	cmd.Flags().SetInterspersed(false)
	cmd.Flags().BoolVarP(&f.stdin, "stdin", "i", false, "pass standard input (at most 1 MiB) to the command")
	cmd.Flags().DurationVar(&f.timeout, "timeout", time.Minute, "kill the command after this time")
	cmd.Flags().BoolVarP(&f.group, "group", "g", false, "print equal results once, under the names of their machines")
	cmd.Flags().BoolVar(&f.stream, "stream", false, "print lines as they arrive instead of in order")
	cmd.MarkFlagsMutuallyExclusive("group", "stream")
	return target.Verb{Kind: target.Machine, Takes: target.Joined, Count: target.BeforeCommand, Then: 1}.Bind(o, cmd)
}

// Exec runs a command on machines and prints its output, like `provisionr exec`. It is used by other subcommands.
func Exec(ctx context.Context, c *session.Client, s render.Streams, selector string, command []string, timeout time.Duration) error {
	return runExec(ctx, c, s, execFlags{timeout: timeout}, selector, command)
}

// remoteCommand returns the arguments after the first, without a leading "--".
func remoteCommand(args []string) []string {
	if len(args) > 1 && args[1] == "--" {
		return args[2:]
	}
	return args[1:]
}

func runExec(ctx context.Context, c *session.Client, s render.Streams, f execFlags, selector string, command []string) error {
	request := &provisionrv1.ExecRequest{Selector: selector, Command: command, Timeout: durationpb.New(f.timeout)}
	if f.stdin {
		data, err := session.Interruptible(ctx, func() ([]byte, error) { return io.ReadAll(io.LimitReader(s.In, maxStdin+1)) })
		if err != nil {
			return errs.New(errs.Invalid, "cannot read the input: %w", err)
		}
		if len(data) > maxStdin {
			return errs.New(errs.Invalid, "cannot send the input: it is larger than 1 MiB")
		}
		request.Stdin = data
	}
	t, err := resolveTargets(ctx, c, selector)
	if err != nil {
		return err
	}
	outputLayout := ordered
	switch {
	case f.group:
		outputLayout = grouped
	case f.stream:
		outputLayout = interleaved
	}
	p := t.printer(s, outputLayout)
	err = execute(ctx, c, request, p)
	if _, failed := errors.AsType[session.Exit](err); t.many && (err == nil || failed) {
		fmt.Fprintln(s.Err, p.summary(t.all))
	}
	return err
}

// execute runs a command and prints its output. If it fails on a machine, the error is the highest exit code.
func execute(ctx context.Context, c *session.Client, request *provisionrv1.ExecRequest, p *execPrinter) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request.Selector, request.Selectors = target.Selectors(request.Selector)
	stream, err := c.Machines.Exec(ctx, request)
	for err == nil {
		var message *provisionrv1.ExecResponse
		if message, err = stream.Recv(); err == nil {
			err = p.add(message)
		}
	}
	if code := p.finish(); errors.Is(err, io.EOF) {
		return code
	}
	return err
}

// targets lists the machines that a selector is expected to match, so that output can be ordered and summarised. The server makes the
// actual selection. If the selector names a single machine, many is false and the lists are empty.
type targets struct {
	many                  bool
	all, running, stopped []string
}

func selectsMany(selector string) bool {
	return selector == target.All || strings.ContainsAny(selector, "/,")
}

func resolveTargets(ctx context.Context, c *session.Client, selector string) (targets, error) {
	t := targets{many: selectsMany(selector)}
	if !t.many {
		return t, nil
	}
	machines, err := target.Machines(ctx, c, selector)
	t.all = slices.SortedFunc(maps.Keys(machines), fold.Compare)
	for _, name := range t.all {
		if machines[name].GetStatus().GetPhase() > provisionrv1.Phase_PHASE_LAUNCHING {
			t.running = append(t.running, name)
		} else {
			t.stopped = append(t.stopped, name)
		}
	}
	return t, err
}

// warnNotRunning prints the selected machines that are skipped because they are not running. It is for commands without a summary.
func (t targets) warnNotRunning(s render.Streams) {
	if len(t.stopped) > 0 {
		fmt.Fprintf(s.Err, "provisionr: left out, because not running: %s\n", fold.Names(t.stopped))
	}
}

// printer returns a printer that uses the layout if there are several machines.
func (t targets) printer(s render.Streams, l layout) *execPrinter {
	if !t.many {
		l = verbatim
	}
	return newExecPrinter(s, l, t.running)
}

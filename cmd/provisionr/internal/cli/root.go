package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
	"github.com/provisionr/provisionr/internal/version"
)

// exit is an error that sets the exit code without printing a message.
type exit int

func (e exit) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// Exit codes, other than 0 and those of remote commands.
const (
	exitError       exit = 1
	exitChanges     exit = 2
	exitInterrupted exit = 130
	exitNotRun      exit = 255
)

// New returns the root command with all client commands, plus the commands in more.
func New(s Streams, more ...*cobra.Command) *cobra.Command {
	o := &options{streams: s}
	root := &cobra.Command{
		Use:   "provisionr",
		Short: "Keep pools of machines alike, and prove it",
		Long: `Provisionr keeps pools of machines matching one set of assumptions (packages, files, users, time,
firewall, services, forward and reverse DNS) and proves that they do.

  provisionr dev                          start a cluster on this host
  provisionr apply -f examples/web.yaml   create a pool and wait until it is ready
  provisionr verify                       check every assumption on every machine

Exit codes:
  0    success
  1    an error, a failed or missing proof, a change that was not proven, or a timeout
  2    plan or diff -f found changes
  3    a workflow run was rejected, cancelled or expired
  4    contact was lost while a workflow run continues
  130  interrupted by Ctrl-C
exec, logs and ssh return the exit code of the remote command, or 255 if it could not run.`,
		Version:       version.Version,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetIn(s.In)
	root.SetOut(s.Out)
	root.SetErr(s.Err)
	root.SetVersionTemplate("provisionr {{.Version}}\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return errs.New(errs.Invalid, "cannot read the command line: %w", err).WithHint("see %s --help", cmd.CommandPath())
	})
	flags := root.PersistentFlags()
	flags.StringVar(&o.context, "context", os.Getenv("PROVISIONR_CONTEXT"), "context to use (default: $PROVISIONR_CONTEXT or the current context)")
	flags.StringSliceVar(&o.servers, "server", nil, "servers to use instead of the context's, as HOST:PORT")
	root.AddGroup(&cobra.Group{ID: "main", Title: "Pools and machines:"}, &cobra.Group{ID: "cluster", Title: "Cluster and access:"})
	for _, c := range []func(*options) *cobra.Command{
		newPlan, newApply, newRollout, newWorkflow, newDiff, newGet, newDescribe, newDelete, newScale, newVerify, newReach, newEvents, newExec, newSSH, newConsole, newMachine, newProvider, newAgents, newAudit, newDNS, newValidate,
		newWhy, newEdit, newWait, newLogs, newCopy, newInventory, newExplain,
	} {
		add(root, "main", c(o))
	}
	for _, c := range []func(*options) *cobra.Command{newCluster, newVPN, newSecret, newToken, newUser, newLogin, newLogout, newWhoami, newContext} {
		add(root, "cluster", c(o))
	}
	for _, c := range more {
		add(root, "cluster", c)
	}
	root.AddCommand(newSchema(o), newVersion(o), newSupport(o), newMan())
	o.completeFlags(root)
	_ = root.RegisterFlagCompletionFunc("context", completeContexts) // The flag is defined above.
	return root
}

func add(root *cobra.Command, group string, c *cobra.Command) {
	c.GroupID = group
	root.AddCommand(c)
}

// Main runs the root command with the arguments, and returns the exit code. The first interrupt cancels the command's
// context; a second one kills the process.
func Main(root *cobra.Command, s Streams, args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	version.Detect()
	root.Version = version.Version
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	var code exit
	if errors.As(err, &code) {
		return int(code)
	}
	if err != nil {
		printError(s.Err, err)
		return int(exitError)
	}
	return 0
}

// printError prints an error and its hint.
func printError(w io.Writer, err error) {
	var problems spec.Problems
	if errors.As(err, &problems) {
		fmt.Fprintln(w, problems.Error())
		fmt.Fprintf(w, "provisionr: cannot use the manifest: %s\n", counted(len(problems), "problem"))
		return
	}
	var caused failuresError
	if errors.As(err, &caused) {
		writeFailures(w, caused.failures...)
	}
	if strings.HasPrefix(err.Error(), "unknown command") {
		err = errs.New(errs.Invalid, "cannot read the command line: %w", err).WithHint("see provisionr --help")
	}
	fmt.Fprintf(w, "provisionr: %s\n", strings.TrimSpace(err.Error()))
	if hint := errs.HintOf(err); hint != "" {
		fmt.Fprintf(w, "hint: %s\n", hint)
	}
}

// counted writes "1 problem" or "2 problems".
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// group is a command that only has commands below it.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	c.AddCommand(commands...)
	return c
}

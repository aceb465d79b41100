package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/examples/workflows"
	"github.com/provisionr/provisionr/internal/runstate"
	"github.com/provisionr/provisionr/internal/schedule"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/spec"
)

// Exit codes of a command that follows a run.
const (
	exitStopped exit = 3
	exitLost    exit = 4
)

const exitCodes = `The exit code is 0 if the run succeeded, 1 if it failed, 3 if it was rejected, cancelled or expired, and 4 if contact with
the servers was lost while the run continues.`

func newWorkflow(o *options) *cobra.Command {
	c := group("workflow", "Run, approve and inspect workflows",
		newWorkflowList(o), newWorkflowTriggers(o), newWorkflowInstall(o), newWorkflowDelete(o),
		newWorkflowRun(o), newWorkflowRuns(o), newWorkflowShow(o), newWorkflowLogs(o), newWorkflowFiles(o),
		newWorkflowAnswer(o, true), newWorkflowAnswer(o, false),
		newWorkflowSteer(o, "pause", "Pause a run; machines that have started finish their steps"),
		newWorkflowSteer(o, "resume", "Resume a paused run"),
		newWorkflowSteer(o, "retry", "Repeat the failed or unknown command that paused a run"),
		newWorkflowSteer(o, "skip", "Continue a paused run without the machines or the step that failed"),
		newWorkflowSteer(o, "cancel", "Cancel a run: kill its commands and run its undo steps"))
	c.Long = `Run, approve and inspect workflows: multi-step operations on machines, with approvals in between.

A workflow is a manifest of kind Workflow. ` + "`provisionr workflow list`" + ` shows the installed and the built-in ones. The servers
execute a run, so it continues when this command exits or the leader changes.`
	return c
}

func getRuns(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Workflows.ListWorkflowRuns(ctx, &provisionrv1.ListWorkflowRunsRequest{})
	return messages(r.GetRuns()), err
}

func getWorkflows(ctx context.Context, c *client, _ string, _ bool) ([]proto.Message, error) {
	r, err := c.Workflows.ListWorkflows(ctx, &provisionrv1.ListWorkflowsRequest{})
	var all []*provisionrv1.Workflow
	for _, w := range r.GetWorkflows() {
		all = append(all, w.GetWorkflow())
	}
	return messages(all), err
}

func workflowView() view {
	return view{kind: "workflow", name: namedBy[*provisionrv1.Workflow], wide: 4,
		header: []string{"NAME", "STEPS", "RUNS", "DESCRIPTION"},
		row: rowOf(func(w *provisionrv1.Workflow) []any {
			return []any{w.GetMetadata().GetName(), dec(len(w.GetSpec().GetSteps())), dec(w.GetStatus().GetRuns()), orDash(w.GetSpec().GetDescription())}
		})}
}

func runView() view {
	return view{kind: "run", name: namedBy[*provisionrv1.WorkflowRun], wide: 6,
		header: []string{"NAME", "STATE", "AGE", "TOOK", "BY", "REASON"},
		row: rowOf(func(r *provisionrv1.WorkflowRun) []any {
			took := "-"
			if r.GetEnded() != nil {
				took = r.GetEnded().AsTime().Sub(r.GetStarted().AsTime()).Round(time.Second).String()
			}
			return []any{r.GetMetadata().GetName(), stateCell(r.GetState()), age(r.GetStarted()), took, orDash(r.GetStarter().GetName()), orDash(r.GetReason())}
		})}
}

func newWorkflowList(o *options) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List workflows, with their last run and the next one", Args: cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Workflows.ListWorkflows(ctx, &provisionrv1.ListWorkflowsRequest{})
			if err != nil {
				return err
			}
			t := table{header: []string{"NAME", "LAST RUN", "STATE", "NEXT", "DESCRIPTION"}}
			known := map[string]bool{}
			for _, w := range r.GetWorkflows() {
				known[w.GetWorkflow().GetMetadata().GetName()] = true
				next := localMinute(w.GetNext().AsTime())
				t.add(w.GetWorkflow().GetMetadata().GetName(), orDash(w.GetLast()), stateCell(w.GetLastState()), next, clean(w.GetWorkflow().GetSpec().GetDescription()))
			}
			shipped, err := workflows.All()
			if err != nil {
				return err
			}
			for _, w := range shipped {
				if !known[w.Name] {
					t.add(w.Name, "-", "not installed", "-", w.Description)
				}
			}
			return t.write(o.streams.Out, colours(o.streams.Out))
		}),
	}
}

// localMinute formats a time in the local zone, or as "-" if it is not set.
func localMinute(t time.Time) string {
	if t.Unix() <= 0 {
		return "-"
	}
	return t.Local().Format("2006-01-02 15:04")
}

func newWorkflowTriggers(o *options) *cobra.Command {
	return &cobra.Command{
		Use: "triggers", Short: "List triggers with their last and next firing", Args: cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Workflows.ListWorkflows(ctx, &provisionrv1.ListWorkflowsRequest{})
			if err != nil {
				return err
			}
			t := table{header: []string{"WORKFLOW", "TRIGGER", "POOL", "LAST", "RUN", "NEXT"}}
			for _, info := range r.GetWorkflows() {
				w, last := info.GetWorkflow(), map[int]*provisionrv1.TriggerFiring{}
				for _, f := range w.GetStatus().GetFirings() {
					last[int(f.GetTrigger())] = f
				}
				for i, trigger := range w.GetSpec().GetTriggers() {
					what, next := trigger.GetEvent(), "-"
					if times, err := schedule.Parse(trigger.GetSchedule(), trigger.GetTimezone()); err == nil {
						what, next = trigger.GetSchedule()+" "+cmp.Or(trigger.GetTimezone(), "UTC"), localMinute(times.Next(time.Now()))
					}
					t.add(w.GetMetadata().GetName(), clean(what), orDash(trigger.GetPool()), localMinute(last[i].GetTime().AsTime()), orDash(last[i].GetRun()), next)
				}
			}
			return t.write(o.streams.Out, colours(o.streams.Out))
		}),
	}
}

func newWorkflowInstall(o *options) *cobra.Command {
	var show, yes bool
	var text planText
	cmd := &cobra.Command{
		Use: "install NAME...", Short: "Install built-in workflows", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var sources []spec.Source
			for _, name := range args {
				data, err := workflows.Read(name)
				if err != nil {
					return errs.New(errs.NotFound, "cannot find built-in workflow %q", name).WithHint("`provisionr workflow list` names them")
				}
				sources = append(sources, spec.Source{Name: name + ".yaml", Data: data})
				if show {
					fmt.Fprintf(o.streams.Out, "---\n%s", data)
				}
			}
			if show {
				return nil
			}
			objects, err := spec.ParseAll(sources, spec.Options{Known: func(string, string) bool { return true }})
			if err != nil {
				return err
			}
			return o.run(func(ctx context.Context, c *client, _ []string) error {
				plan, err := requestPlan(ctx, c, objects)
				if err != nil {
					return err
				}
				if updates := slices.DeleteFunc(plan.Changes, func(c *provisionrv1.Change) bool { return c.Action != "update" }); len(updates) > 0 {
					text.changes(o.streams.Out, updates)
					if err := Confirm(ctx, o.streams, yes, "replace "+counted(len(updates), "installed workflow")+"?"); err != nil {
						return err
					}
				}
				if _, err := c.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: objects, RequestId: requestID()}); err != nil {
					return err
				}
				for _, name := range args {
					fmt.Fprintf(o.streams.Out, "installed workflow %s\n", name)
				}
				return nil
			})(cmd, args)
		},
	}
	text.register(cmd)
	cmd.Flags().BoolVar(&show, "show", false, "print the manifest instead, to change it and apply it yourself")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "replace a different workflow of the same name without asking")
	return cmd
}

func newWorkflowDelete(o *options) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a workflow; its runs continue and stay in the history", Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflows")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			if !yes && isTerminal(o.streams.In) {
				question := fmt.Sprintf("delete workflow %s, with its triggers?", args[0])
				if err := confirmDeletion(ctx, c, o.streams, planText{full: true}, "Workflow", args, question); err != nil {
					return err
				}
			}
			if _, err := c.Workflows.DeleteWorkflow(ctx, &provisionrv1.DeleteWorkflowRequest{Name: args[0], RequestId: requestID()}); err != nil {
				return err
			}
			fmt.Fprintf(o.streams.Out, "deleted workflow %s\n", args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt")
	return cmd
}

func newWorkflowRun(o *options) *cobra.Command {
	var (
		parameters []string
		key        string
		dry        bool
		f          followFlags
	)
	cmd := &cobra.Command{
		Use: "run NAME [-p PARAMETER=VALUE]...", Short: "Start a workflow, and follow it",
		Long: "Start a workflow, and follow it to its end. Ctrl-C only stops following, unless --cancel-on-signal is given.\n\n" + exitCodes,
		Example: `  provisionr workflow run rolling-restart -p pool=web -p service=nginx --dry-run
  provisionr workflow run security-updates -p pool=web --detach
  provisionr workflow run patch --key "rundeck-$RD_JOB_EXECID" --follow --cancel-on-signal`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflows")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			// With a key, the client's retry after a lost response cannot start a second run.
			req := &provisionrv1.RunWorkflowRequest{Name: args[0], Parameters: map[string]string{}, Key: cmp.Or(key, requestID()), DryRun: dry}
			for _, p := range parameters {
				name, value, ok := strings.Cut(p, "=")
				if !ok {
					return errs.New(errs.Invalid, "parameter %q has no value", p).WithHint("write -p NAME=VALUE")
				}
				req.Parameters[name] = value
			}
			starting, stop := f.startContext(ctx)
			defer stop()
			r, err := c.Workflows.RunWorkflow(starting, req)
			if err != nil {
				return err
			}
			if dry {
				for _, line := range r.GetSteps() {
					fmt.Fprintln(o.streams.Out, clean(line))
				}
				return nil
			}
			name := r.GetRun().GetMetadata().GetName()
			if key != "" && !r.GetStarted() {
				fmt.Fprintf(o.streams.Err, "attaching to run %s, which has this key\n", name)
			}
			if os.Getenv("RD_JOB_EXECID") != "" {
				fmt.Fprintf(o.streams.Out, "RUNDECK:DATA:run=%s\n", name)
			}
			return f.followRun(ctx, c, o.streams, name)
		}),
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&parameters, "parameter", "p", nil, "set a parameter, e.g. pool=web (repeatable)")
	flags.StringVar(&key, "key", "", "idempotency key: if a run with this key exists, follow it instead")
	flags.BoolVar(&dry, "dry-run", false, "show the steps and the machines of each wave without starting a run")
	flags.BoolVar(&f.detach, "detach", false, "do not wait for the end")
	flags.BoolVar(&f.lines, "follow", false, "print whole lines, for logs and scripts, also on a terminal")
	flags.BoolVar(&f.cancel, "cancel-on-signal", false, "cancel the run if this command is interrupted")
	return cmd
}

func newWorkflowRuns(o *options) *cobra.Command {
	var (
		f        output
		workflow string
		active   bool
	)
	cmd := &cobra.Command{
		Use: "runs", Short: "List runs, newest first", Args: cobra.NoArgs,
		RunE: o.run(func(ctx context.Context, c *client, _ []string) error {
			r, err := c.Workflows.ListWorkflowRuns(ctx, &provisionrv1.ListWorkflowRunsRequest{Workflow: workflow, Active: active})
			if err != nil {
				return err
			}
			v := runView()
			v.items = messages(r.GetRuns())
			return v.print(o.streams, f)
		}),
	}
	cmd.Flags().StringVar(&workflow, "workflow", "", "only runs of this workflow")
	cmd.Flags().BoolVar(&active, "active", false, "only runs that have not ended")
	f.register(cmd)
	return cmd
}

func newWorkflowShow(o *options) *cobra.Command {
	var f output
	cmd := &cobra.Command{
		Use: "show RUN", Short: "Show a run's progress and approvals", Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflow-runs")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return f.message(o.streams.Out, r, func() { io.WriteString(o.streams.Out, strings.Join(renderRun(r, colours(o.streams.Out)), "\n")+"\n") })
		}),
	}
	f.register(cmd, "text", "json", "yaml")
	return cmd
}

func newWorkflowLogs(o *options) *cobra.Command {
	var f followFlags
	var follow bool
	cmd := &cobra.Command{
		Use: "logs RUN", Short: "Print a run's commands and their output", Long: "Print a run's commands and their output.\n\nWith --follow: " + exitCodes,
		Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflow-runs")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			if follow {
				f.lines = true
				return f.followRun(ctx, c, o.streams, args[0])
			}
			r, err := c.Workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: args[0]})
			if err != nil {
				return err
			}
			for _, line := range newRunLog().update(r) {
				fmt.Fprintln(o.streams.Out, line)
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&follow, "follow", false, "keep printing until the run ends")
	return cmd
}

func newWorkflowFiles(o *options) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "files RUN", Short: "Save the files that a run has collected", Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflow-runs")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			stream, err := c.Workflows.GetWorkflowFiles(ctx, &provisionrv1.GetWorkflowFilesRequest{Name: args[0]})
			if err != nil {
				return err
			}
			dir, saved := cmp.Or(dir, args[0]), map[string]int{}
			for {
				f, err := stream.Recv()
				if errors.Is(err, io.EOF) {
					return nil
				}
				if err != nil {
					return err
				}
				if f.GetFile().GetError() != "" {
					fmt.Fprintf(o.streams.Err, "%s: %s: %s\n", f.GetMachine(), f.GetFile().GetPath(), clean(f.GetFile().GetError()))
					continue
				}
				path := filepath.Join(dir, filepath.Clean("/"+f.GetMachine()), filepath.Clean("/"+f.GetFile().GetPath()))
				if saved[path]++; saved[path] > 1 {
					path += fmt.Sprintf(".~%d~", saved[path]) // Several steps may collect the same file.
				}
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					return errs.New(errs.Invalid, "cannot save a file: %w", err)
				}
				if err := os.WriteFile(path, f.GetFile().GetData(), 0o600); err != nil {
					return errs.New(errs.Invalid, "cannot save a file: %w", err)
				}
				fmt.Fprintln(o.streams.Out, path)
				if kept, size := len(f.GetFile().GetData()), f.GetFile().GetSize(); uint64(kept) < size {
					fmt.Fprintf(o.streams.Err, "%s: %d of %d bytes were kept\n", path, kept, size)
				}
			}
		}),
	}
	cmd.Flags().StringVar(&dir, "into", "", "directory to save them in (default: the name of the run)")
	return cmd
}

func newWorkflowAnswer(o *options, approve bool) *cobra.Command {
	use, done, short := "approve RUN", "approved", "Approve a run that is waiting"
	if !approve {
		use, done, short = "reject RUN --message WHY", "rejected", "Reject a run that is waiting, which ends it"
	}
	var comment string
	var yes bool
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflow-runs")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: args[0]})
			if err != nil {
				return err
			}
			asked := openGate(r).GetShown()
			if len(asked) == 0 {
				return errs.New(errs.Conflict, "run %s is not waiting for approval: its state is %s", args[0], r.GetState()).
					WithHint("`provisionr workflow show %s` lists who has answered", args[0])
			}
			for _, line := range asked {
				fmt.Fprintln(o.streams.Out, clean(line))
			}
			if approve {
				if err := Confirm(ctx, o.streams, yes, "approve this?"); err != nil {
					return err
				}
			}
			r, err = c.Workflows.AnswerApproval(ctx, &provisionrv1.AnswerApprovalRequest{Name: args[0], Approve: approve, Comment: comment, Shown: asked})
			if err != nil {
				return err
			}
			fmt.Fprintf(o.streams.Out, "%s run %s\n", done, r.GetMetadata().GetName())
			return nil
		}),
	}
	cmd.Flags().StringVarP(&comment, "message", "m", "", "reason to record with the run")
	if approve {
		cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	}
	return cmd
}

func newWorkflowSteer(o *options, action, short string) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use: action + " RUN", Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: o.completeNames(resourceOf("workflow-runs")),
		RunE: o.run(func(ctx context.Context, c *client, args []string) error {
			r, err := c.Workflows.SteerWorkflowRun(ctx, &provisionrv1.SteerWorkflowRunRequest{Name: args[0], Action: action, Reason: reason})
			if err != nil {
				return err
			}
			fmt.Fprintln(o.streams.Out, clean(runstate.Describe(args[0], r.GetState(), r.GetReason())))
			return nil
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record with the run")
	return cmd
}

package machine

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/updates"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewUpdates returns the command `updates`.
func NewUpdates(o *session.Options) *cobra.Command {
	var output render.Output
	var full bool
	req := &provisionrv1.GetUpdatesRequest{}
	cmd := &cobra.Command{
		Use:   "updates [TARGET...]",
		Short: "Show which machines still need package updates",
		Long: `Ask machines for their pending package updates, and for the services that still run replaced code.
Without a target, all machines are asked. Nothing is installed, and no package list is refreshed.

The exit code is 1 if any answer is unknown or may be incomplete. Otherwise it is 2 if a machine
needs an update or a restart, and 0 if none does.`,
		Example: `  provisionr updates
  provisionr updates web --security
  provisionr updates --package openssl --older-than 3.0.17-1~deb12u2`,
		ValidArgsFunction: object.CompleteSelector(o),
	}
	cmd.RunE = o.Run(func(ctx context.Context, c *session.Client, args []string) error {
		// Reject an empty value, so that an unset variable in a script does not silently remove a filter.
		for _, name := range []string{"package", "older-than"} {
			if f := cmd.Flag(name); f.Changed && f.Value.String() == "" {
				return errs.New(errs.Invalid, "cannot use --%s: it is empty", name).WithHint("give a value, or leave it out")
			}
		}
		if len(args) > 0 {
			req.Selectors = strings.Split(args[0], ",")
		}
		resp, err := c.Machines.GetUpdates(ctx, req)
		if err != nil {
			return err
		}
		if err := output.Message(o.Streams.Out, resp, func() { printUpdates(o.Streams.Out, resp, full) }); err != nil {
			return err
		}
		return exitOfUpdates(resp.Machines)
	})
	cmd.Flags().StringVar(&req.Package, "package", "", "show this binary or source package, with or without an update")
	cmd.Flags().StringVar(&req.OlderThan, "older-than", "", "find the machines on which the package is below this version")
	cmd.Flags().BoolVar(&req.Security, "security", false, "leave out updates that are not security updates")
	render.RegisterFull(cmd, &full)
	output.Register(cmd, "text", "json", "yaml")
	return target.Verb{Kind: target.Machine, Takes: target.Joined, Optional: true}.Bind(o, cmd)
}

// printUpdates prints tables of packages and machines, and a summary. The packages come first, so that the rest stays on the screen.
func printUpdates(out io.Writer, resp *provisionrv1.GetUpdatesResponse, full bool) {
	ranges := updates.Ranges
	if full {
		ranges = len(resp.Machines)
	}
	packages := render.Table{Header: []string{"PACKAGE", "SOURCE", "INSTALLED", "UPDATE", "NOTE", "MACHINES"}}
	for _, p := range resp.Packages {
		packages.Add(p.Name, p.Source, p.Installed, cmp.Or(p.Available, "-"), cmp.Or(updates.Note(p), "-"), fold.Brief(p.Machines, ranges))
	}
	machines := render.Table{Header: []string{"MACHINES", "STATE", "PENDING", "AGE OF LISTS", "DETAIL"}}
	for _, row := range updates.Rows(resp.Machines, full) {
		machines.Add(row.Machines, row.State, row.Pending, row.Lists, row.Detail)
	}
	var lines []string
	for _, t := range []render.Table{packages, machines} {
		if len(t.Rows) > 0 {
			lines = append(append(lines, t.Lines(render.Colours(out))...), "")
		}
	}
	fmt.Fprintln(out, strings.Join(append(lines, updates.Summary(resp)...), "\n"))
}

// exitOfUpdates returns the command's exit status as an error: 1 if any machine's state is unknown, otherwise 2 if any machine needs an
// update or a restart, and otherwise nil.
func exitOfUpdates(machines []*provisionrv1.MachineUpdates) (exit error) {
	for _, m := range machines {
		if m.Unknown != "" {
			return session.ExitError
		}
		switch m.State {
		case updates.None, updates.NoSecurity, updates.NotOlder, updates.NotInstalled:
		default:
			exit = session.ExitChanges
		}
	}
	return exit
}

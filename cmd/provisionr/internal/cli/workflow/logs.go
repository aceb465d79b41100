package workflow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
)

func newWorkflowLogs(o *session.Options) *cobra.Command {
	var f followFlags
	var follow bool
	cmd := &cobra.Command{
		Use: "logs RUN", Short: "Print a run's commands and their output",
		Long: "Print a run's commands and their output. With --follow, wait for the run's end and exit with its result.\n\n" + exitCodes,
		Args: cobra.ExactArgs(1), ValidArgsFunction: object.CompleteNames(o, "workflow-runs"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if follow {
				f.lines = true
				return f.followRun(ctx, c, o.Streams, args[0])
			}
			r, err := c.Workflows.GetWorkflowRun(ctx, &provisionrv1.GetWorkflowRunRequest{Name: args[0]})
			if err != nil {
				return err
			}
			for _, line := range newRunLog().update(r) {
				fmt.Fprintln(o.Streams.Out, line)
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&follow, "follow", false, "keep printing until the run ends")
	return cmd
}

func newWorkflowFiles(o *session.Options) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "files RUN", Short: "Save the files that a run has collected", Args: cobra.ExactArgs(1), ValidArgsFunction: object.CompleteNames(o, "workflow-runs"),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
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
					fmt.Fprintf(o.Streams.Err, "%s: %s: %s\n", f.GetMachine(), f.GetFile().GetPath(), render.Clean(f.GetFile().GetError()))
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
				fmt.Fprintln(o.Streams.Out, path)
				if kept, size := len(f.GetFile().GetData()), f.GetFile().GetSize(); uint64(kept) < size {
					fmt.Fprintf(o.Streams.Err, "%s: %d of %d bytes were kept\n", path, kept, size)
				}
			}
		}),
	}
	cmd.Flags().StringVar(&dir, "into", "", "directory to save them in (default: the name of the run)")
	return cmd
}

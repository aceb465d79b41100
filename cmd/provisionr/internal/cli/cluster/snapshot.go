package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// chunkSize is the size of each message of a restore, in bytes.
const chunkSize = 256 << 10

func newSnapshot(o *session.Options) *cobra.Command {
	save := &cobra.Command{
		Use:   "save FILE",
		Short: "Save the whole state of the cluster to a file",
		Long:  "Save the whole state of the cluster to a file. Secrets in it are encrypted; the file is private to its user.",
		Args:  cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			n, err := saveSnapshot(ctx, c, args[0])
			if err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "saved %d bytes to %s\n", n, args[0])
			return nil
		}),
	}
	var yes bool
	restore := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster's state with a snapshot",
		Long: `Replace the state of a running cluster with a snapshot, except for its servers and revoked certificates.

Changes made after the snapshot are lost, and machines created after it are deleted after an hour.
If no server is left, use "provisionr server restore".`,
		Args: cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			const question = "changes after the snapshot will be lost, and machines created since then are deleted after an hour; " +
				"replace the whole state of the cluster?"
			if err := session.Confirm(ctx, o.Streams, yes, question); err != nil {
				return err
			}
			if err := restoreSnapshot(ctx, c, args[0]); err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "restored %s\n", args[0])
			return nil
		}),
	}
	session.RegisterYes(restore, &yes)
	return session.Group("snapshot", "Save or restore the whole state", save, restore)
}

// saveSnapshot writes a temporary file and renames it, so that path never holds a partial snapshot.
func saveSnapshot(ctx context.Context, c *session.Client, path string) (n int64, err error) {
	stream, err := c.Cluster.SaveSnapshot(ctx, &provisionrv1.SaveSnapshotRequest{})
	if err != nil {
		return 0, err
	}
	temp, err := os.CreateTemp(filepath.Dir(path), ".snapshot-*")
	if err != nil {
		return 0, errs.New(errs.Invalid, "cannot save the snapshot: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(temp.Name()))
		}
	}()
	defer temp.Close()
	n, err = io.Copy(temp, chunks(stream.Recv))
	if _, local := errors.AsType[*os.PathError](err); err != nil && !local {
		return 0, err
	}
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return 0, errs.New(errs.Invalid, "cannot save the snapshot: %w", err)
	}
	if n == 0 {
		return 0, errs.New(errs.Internal, "cannot save the snapshot: the server sent nothing")
	}
	if err := os.Rename(temp.Name(), path); err != nil {
		return 0, errs.New(errs.Invalid, "cannot save the snapshot: %w", err)
	}
	return n, nil
}

func restoreSnapshot(ctx context.Context, c *session.Client, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return errs.New(errs.NotFound, "cannot read the snapshot: %w", err)
	}
	defer f.Close()
	stream, err := c.Cluster.RestoreSnapshot(ctx)
	if err != nil {
		return err
	}
	buffer := make([]byte, chunkSize)
	for {
		n, err := f.Read(buffer)
		if n > 0 {
			if err := stream.Send(&provisionrv1.SnapshotChunk{Data: buffer[:n]}); err != nil {
				break // CloseAndRecv has the reason
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return errs.New(errs.Invalid, "cannot read the snapshot: %w", err)
		}
	}
	_, err = stream.CloseAndRecv()
	return err
}

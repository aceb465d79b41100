package pool

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/target"
	"github.com/provisionr/provisionr/internal/api/chunks"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// newLockExport returns the command `lock export`. A package lock records the exact versions of a pool's OS packages. The archive also
// contains the package files, so that another cluster can install them without a repository.
func newLockExport(o *session.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "export POOL-OR-ID FILE",
		Short:   "Save a package lock with its packages, downloads and signed indexes, for another cluster",
		Example: "  provisionr lock export web web-lock.tar",
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			if len(args) != 2 {
				return errs.New(errs.Invalid, "cannot export: name one pool or lock, and one file").WithHint("see provisionr lock export --help")
			}
			stream, err := c.Locks.ExportLock(ctx, lockRequest(args[0], 0))
			if err != nil {
				return err
			}
			n, err := chunks.Save("the lock", args[1], stream.Recv)
			if err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "saved the lock to %s (%.1f MiB)\n", args[1], float64(n)/(1<<20))
			return nil
		}),
	}
	return target.Verb{Kind: target.Pool, Count: target.First, Then: 1}.Bind(o, cmd)
}

func newLockImport(o *session.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "import FILE",
		Short: "Store a package lock that another cluster exported",
		Long: `Store a package lock that another cluster exported. The servers check its packages against the signed
indexes in the file, and need no repository.

No pool changes until you set its packageLock to the lock's ID. A lock that no pool uses is forgotten
after seven days.`,
		Example: "  provisionr lock import web-lock.tar",
		Args:    cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			file, err := os.Open(args[0])
			if err != nil {
				return errs.New(errs.NotFound, "cannot read the lock: %w", err)
			}
			defer file.Close()
			stream, err := c.Locks.ImportLock(ctx)
			if err != nil {
				return err
			}
			if err := chunks.Upload(file, func(data []byte) error { return stream.Send(&provisionrv1.LockChunk{Data: data}) }); err != nil {
				return errs.New(errs.Invalid, "cannot read the lock: %w", err)
			}
			lock, err := stream.CloseAndRecv()
			if err != nil {
				return err
			}
			fmt.Fprintf(o.Streams.Out, "imported the lock; to use it, put this in a pool's spec and apply it:\n  packageLock: %q\n", lock.GetId())
			return nil
		}),
	}
}

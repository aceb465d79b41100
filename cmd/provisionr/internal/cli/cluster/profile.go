package cluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/api/chunks"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func newProfile(o *session.Options) *cobra.Command {
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   "profile KIND SERVER FILE",
		Short: "Save a profile of a running server",
		Long:  `Save a profile of a running server in a file, for "go tool pprof". KIND is cpu, heap, allocs or goroutine.`,
		Args:  cobra.ExactArgs(3),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			request, file := &provisionrv1.CaptureProfileRequest{Kind: args[0], Duration: durationpb.New(duration)}, args[2]
			var profile []byte
			err := eachServer(ctx, c, args[1:2], func(_ string, server provisionrv1.ClusterServiceClient) error {
				stream, err := server.CaptureProfile(ctx, request)
				if err == nil {
					profile, err = io.ReadAll(chunks.Reader(stream.Recv))
				}
				return err
			})
			if err != nil {
				return err
			}
			if err := os.WriteFile(file, profile, 0o600); err != nil {
				return errs.New(errs.Invalid, "cannot save the profile: %w", err)
			}
			fmt.Fprintf(o.Streams.Out, "saved %s\n", file)
			return nil
		}),
	}
	cmd.Flags().DurationVar(&duration, "duration", 30*time.Second, "how long to sample the CPU, at most 5m")
	return cmd
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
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
			err := eachServer(ctx, c, args[1:2], func(_ string, server provisionrv1.ClusterServiceClient) (err error) {
				profile, err = captureProfile(ctx, server, request)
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

func captureProfile(ctx context.Context, server provisionrv1.ClusterServiceClient, r *provisionrv1.CaptureProfileRequest) ([]byte, error) {
	stream, err := server.CaptureProfile(ctx, r)
	if err != nil {
		return nil, err
	}
	var profile []byte
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return profile, nil
		} else if err != nil {
			return nil, err
		}
		profile = append(profile, chunk.GetData()...)
	}
}

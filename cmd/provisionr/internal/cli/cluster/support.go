package cluster

import (
	"archive/zip"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// NewSupport returns the command `support`.
func NewSupport(o *session.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "support [FILE.zip]",
		Short: "Save the cluster's state for a bug report, without secrets",
		Long: `Save versions, servers, objects, machines, rollouts, proofs and events in a ZIP file. Nothing is sent
anywhere. This also works while the cluster has no leader; README.txt lists what could not be read.

Secrets, keys and tokens are never included. File contents, commands, variables, URLs, annotations
and console output are replaced by REDACTED. Names, addresses and error messages remain, so look
through the files before you share them.`,
		Args: cobra.MaximumNArgs(1),
		RunE: o.Run(func(ctx context.Context, c *session.Client, args []string) error {
			name := time.Now().UTC().Format("provisionr-support-20060102-150405.zip")
			if len(args) > 0 {
				name = args[0]
			}
			file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return errs.New(errs.Invalid, "cannot create the bundle: %w", err).WithHint("name a new file")
			}
			var b bundle
			if err = b.collect(ctx, c); err == nil {
				err = b.write(file)
			}
			if err := cmp.Or(err, file.Close()); err != nil {
				_ = os.Remove(name) // The first error is the one to report.
				return err
			}
			fmt.Fprint(o.Streams.Err, b.missing.String())
			fmt.Fprintln(o.Streams.Out, name)
			return nil
		}),
	}
}

// A bundle is the content of a support bundle: API responses, their file names, and a line about each call that failed.
type bundle struct {
	names     []string
	responses []proto.Message
	missing   strings.Builder
}

// include adds the response of one call, or notes why it is missing.
func include[Request any, Response proto.Message](ctx context.Context, b *bundle, name string,
	call func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) Response {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	response, err := call(ctx, request)
	if err != nil {
		fmt.Fprintf(&b.missing, "%s is missing: %v\n", name, errs.FromRPC(err))
	} else {
		b.names, b.responses = append(b.names, name), append(b.responses, response)
	}
	return response
}

func (b *bundle) collect(ctx context.Context, c *session.Client) error {
	const stale = provisionrv1.Consistency_CONSISTENCY_STALE
	cluster, err := c.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{Consistency: stale})
	if err != nil {
		return err
	}
	b.names, b.responses = []string{"cluster.yaml"}, []proto.Message{cluster}
	infra := &provisionrv1.ListInfraRequest{Consistency: stale}
	include(ctx, b, "servers.yaml", c.Cluster.ListMembers, &provisionrv1.ListMembersRequest{})
	include(ctx, b, "providers.yaml", c.Infra.ListProviders, infra)
	include(ctx, b, "networks.yaml", c.Infra.ListNetworks, infra)
	include(ctx, b, "zones.yaml", c.Infra.ListZones, infra)
	include(ctx, b, "vpns.yaml", c.Vpns.ListVpns, infra)
	include(ctx, b, "machines.yaml", c.Machines.ListMachines, &provisionrv1.ListMachinesRequest{Consistency: stale, Gone: true})
	include(ctx, b, "rollouts.yaml", c.Rollouts.ListRollouts, &provisionrv1.ListRolloutsRequest{Consistency: stale})
	include(ctx, b, "workflows.yaml", c.Workflows.ListWorkflows, &provisionrv1.ListWorkflowsRequest{Consistency: stale})
	include(ctx, b, "workflow-runs.yaml", c.Workflows.ListWorkflowRuns, &provisionrv1.ListWorkflowRunsRequest{Consistency: stale})
	include(ctx, b, "events.yaml", c.Events.ListEvents, &provisionrv1.ListEventsRequest{Limit: object.MaxEvents})
	pools := include(ctx, b, "pools.yaml", c.Pools.ListPools, &provisionrv1.ListPoolsRequest{Consistency: stale})
	for _, p := range pools.GetPools() {
		name := p.GetMetadata().GetName()
		if r := include(ctx, b, "proofs/"+name+".yaml", c.Pools.ListProofs, &provisionrv1.ListProofsRequest{Pool: name, Consistency: stale}); r != nil {
			r.Machines = nil
			r.Proofs = slices.DeleteFunc(r.Proofs, func(p *provisionrv1.Proof) bool { return p.GetState() == provisionrv1.ProofState_PROOF_STATE_PROVEN })
		}
	}
	return ctx.Err()
}

func (b *bundle) write(w io.Writer) error {
	archive, now := zip.NewWriter(w), time.Now().UTC()
	add := func(name string, data []byte) error {
		file, err := archive.CreateHeader(&zip.FileHeader{Name: "provisionr-support/" + name, Method: zip.Deflate, Modified: now})
		if err == nil {
			_, err = file.Write(data)
		}
		return err
	}
	redact(b.responses)
	for i, response := range b.responses {
		text, err := spec.Marshal(response)
		if err == nil {
			err = add(b.names[i], text)
		}
		if err != nil {
			return errs.New(errs.Internal, "cannot write %s to the bundle: %w", b.names[i], err)
		}
	}
	readme := fmt.Appendf(nil, "Collected at %s by provisionr %s on %s/%s.\nProofs that hold are left out.\n%s",
		now.Format(time.RFC3339), version.Version, runtime.GOOS, runtime.GOARCH, b.missing.String())
	return errors.Join(add("README.txt", readme), archive.Close())
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/api/chunks"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// saveTrails saves each server's audit trail (its log of API calls) as dir/SERVER.jsonl, for `cluster snapshot save`. It creates dir
// with access only for the current user. It continues after a server fails, and returns all errors.
func saveTrails(ctx context.Context, c *session.Client, dir string, progress io.Writer) error {
	r, err := c.Cluster.ListMembers(ctx, &provisionrv1.ListMembersRequest{})
	if err := errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	save := func(name string, server provisionrv1.ClusterServiceClient) error {
		stream, err := server.ExportAuditTrail(ctx, &provisionrv1.ExportAuditTrailRequest{})
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.Base(name)+".jsonl")
		if _, err = chunks.Save("the audit trail", path, stream.Recv); err == nil {
			fmt.Fprintf(progress, "the audit trail of %s is in %s\n", name, path)
		}
		return err
	}
	var failed []error
	for _, m := range r.GetMembers() {
		switch name := m.GetMember().GetMetadata().GetName(); {
		case len(r.GetMembers()) == 1:
			return save(name, c.Cluster) // This also works through a tunnel, where the server's own address does not.
		case m.GetHealth() == "unreachable":
			failed = append(failed, fmt.Errorf("server %s does not answer", name))
		default:
			failed = append(failed, eachServer(ctx, c, []string{name}, save))
		}
	}
	return errors.Join(failed...)
}

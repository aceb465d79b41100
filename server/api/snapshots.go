package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/backupop"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
)

const (
	listingTimeout = 2 * time.Minute
	// maxListing bounds the size of a machine's response in bytes. Each snapshot takes about 100 bytes.
	maxListing = 4 << 20
)

// ListSnapshots lists a machine's restic backups. It runs the listing on the machine, because the servers may have no access to the
// repository. It is not a task, because an agent stores the results of tasks, and viewers could crowd out those of workflows.
func (s *machineService) ListSnapshots(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.ListSnapshotsResponse, error) {
	m, err := s.find(ctx, req.Consistency, req.Name)
	if err != nil {
		return nil, err
	}
	id, slot := m.GetMetadata().GetName(), m.GetSpec().GetSlot()
	if s.State.Read().PoolOf(m).GetSpec().GetBackups() == nil {
		return nil, errs.New(errs.Conflict, "%s has no backups", slot).WithHint("see `provisionr explain pool.spec.backups`")
	}
	release, err := s.commands.Take(auth.FromContext(ctx).Who() + " on machine " + id)
	if err != nil {
		return nil, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, listingTimeout+execGrace)
	defer cancel()
	var listing, errorOutput []byte
	list := backupop.Op{Action: backupop.List}
	listCommand := &provisionrv1.ExecRequest{Selector: id, Command: list.Command(), Timeout: durationpb.New(listingTimeout)}
	err = s.Agents.Exec(ctx, id, slot, listCommand, func(r *provisionrv1.ExecResponse) error {
		listing = append(listing, r.GetStdout()...)
		errorOutput = append(errorOutput, r.GetStderr()...)
		errorOutput = append(errorOutput, r.GetError()...)
		if len(listing)+len(errorOutput) > maxListing {
			return errs.New(errs.Exhausted, "%s has too many snapshots to list", slot).WithHint("use `provisionr backup restic %s -- snapshots`", slot)
		}
		return nil
	})
	out := &provisionrv1.ListSnapshotsResponse{}
	if err == nil && (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(listing, out) != nil {
		err = errs.New(errs.Conflict, "%s: %s", slot, text.LastLine(validTail(string(errorOutput), 4096)))
	}
	return out, err
}

package api

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/lasting"
)

// ListLeftovers lists a user's leftovers: the credentials, access and data that the user created or obtained, and that outlast the
// user's deletion. An admin reviews them when a person leaves.
func (s *accessService) ListLeftovers(ctx context.Context, req *provisionrv1.ListLeftoversRequest) (*provisionrv1.ListLeftoversResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if !lasting.Known(snapshot, req.User, time.Now()) {
		return nil, unknownUser(req.User)
	}
	return &provisionrv1.ListLeftoversResponse{Leftovers: lasting.Leftovers(snapshot, req.User, time.Now())}, nil
}

func unknownUser(name string) error {
	return errs.New(errs.NotFound, "no user %q is known: none exists, and there is no record of a former one", name).
		WithHint("check the spelling; `provisionr audit trail --method DeleteUser` shows who was deleted")
}

// recordAttribution records that the caller received something, such as a certificate, of which the state has no other record.
func (b *base) recordAttribution(ctx context.Context, row *raftlogv1.Attribution) error {
	_, err := b.write(ctx, "", &raftlogv1.Command{Kind: &raftlogv1.Command_Attribute{Attribute: row}})
	return err
}

// recordSensitiveRead records that the caller read a snapshot or the credentials of backups. A failure is only logged, because users
// need these reads to recover their data even when the cluster cannot write.
func (b *base) recordSensitiveRead(ctx context.Context, kind, name string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := b.recordAttribution(ctx, &raftlogv1.Attribution{Kind: kind, Name: name}); err != nil {
		b.Logger.Warn("cannot record a read among the user's leftovers", "kind", kind, "name", name, "error", err)
	}
}

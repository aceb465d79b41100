package api

import (
	"context"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

func (s *clusterService) ListJoinTokens(ctx context.Context, _ *provisionrv1.ListJoinTokensRequest) (*provisionrv1.ListJoinTokensResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListJoinTokensResponse{Tokens: snapshot.UnusedJoinTokens(time.Now())}, nil
}

func (s *clusterService) DeleteJoinToken(ctx context.Context, req *provisionrv1.DeleteJoinTokenRequest) (*provisionrv1.WriteResponse, error) {
	return s.writeAndRespond(ctx, req.RequestId, &raftlogv1.Command{Kind: &raftlogv1.Command_DeleteJoinToken{
		DeleteJoinToken: &raftlogv1.DeleteJoinToken{Id: req.Id},
	}})
}

// joinTokenHolders returns the users to record as knowing a new join token: the calling user, or nobody if the caller is not a user.
func (s *clusterService) joinTokenHolders(ctx context.Context) []string {
	caller := auth.CallerOf(ctx)
	if caller.GetKind() != "user" {
		return nil
	}
	return []string{caller.GetName()}
}

// rotateJoinKey replaces the key from which machines' join tokens are derived.
func (s *clusterService) rotateJoinKey(ctx context.Context, req *provisionrv1.RotateAuthorityRequest) (*provisionrv1.RotateAuthorityResponse, error) {
	if req.Keep != nil {
		return nil, errs.New(errs.Invalid, "cannot keep the join key for a time: it stays valid only for the launches that are under way").
			WithHint("leave out --keep")
	}
	rotate := &raftlogv1.RotateJoinKey{Salt: state.NewJoinSalt()}
	if _, err := s.write(ctx, "", &raftlogv1.Command{Kind: &raftlogv1.Command_RotateJoinKey{RotateJoinKey: rotate}}); err != nil {
		return nil, err
	}
	return &provisionrv1.RotateAuthorityResponse{}, nil
}

// issueAdoption returns the join token and script location for adopting an existing machine. It first records that the caller knows the
// token.
func (s *machineService) issueAdoption(ctx context.Context, m *provisionrv1.Machine) (Adoption, error) {
	snapshot := s.State.Read()
	caller := auth.CallerOf(ctx)
	id := m.GetMetadata().GetName()
	if slices.Contains(snapshot.AdoptionToken(id).GetHolders(), caller.GetName()) {
		return s.Adoption(snapshot, m)
	}
	// Bypass s.write, because the request's ID and precondition apply to the command that sets the machine's address, not to this
	// command.
	if _, err := s.Proposer.Do(ctx, caller, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_IssueAdoptionToken{
		IssueAdoptionToken: &raftlogv1.IssueAdoptionToken{Id: id, Salt: state.NewJoinSalt()},
	}}); err != nil {
		return Adoption{}, err
	}
	return s.Adoption(s.State.Read(), m)
}

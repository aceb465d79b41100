package api

import (
	"context"
	"crypto/subtle"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/state"
)

type secretService struct {
	provisionrv1.UnimplementedSecretServiceServer
	*base
}

// secretTries bounds how often a value is resealed because another value, or another data key, was committed meanwhile.
const secretTries = 4

func (s *secretService) ListSecrets(ctx context.Context, req *provisionrv1.ListSecretsRequest) (*provisionrv1.ListSecretsResponse, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.ListSecretsResponse{Secrets: snapshot.SecretInfos(), Version: snapshot.Version()}, nil
}

// PutSecret encrypts the value before proposing it, so that no log entry or snapshot contains the plain text.
func (s *secretService) PutSecret(ctx context.Context, req *provisionrv1.PutSecretRequest) (*provisionrv1.WriteResponse, error) {
	uid := newID()
	for try := 1; ; try++ {
		// The command is refused if the local state was outdated, so a try that can be repeated saves the round trip to the leader.
		consistency := provisionrv1.Consistency_CONSISTENCY_LEADER
		if try == 1 && req.RequestId == "" {
			consistency = provisionrv1.Consistency_CONSISTENCY_STALE
		}
		snapshot, err := s.read(ctx, consistency)
		if err != nil {
			return nil, err
		}
		secret := &provisionrv1.Secret{
			Metadata: &provisionrv1.Metadata{Name: req.Name}, Revision: snapshot.LastSecret(req.Name).GetRevision() + 1,
		}
		if secret.Ciphertext, secret.KeyVersion, err = s.Authority.SealSecret(req.Name, secret.Revision, req.Value); err != nil {
			if consistency == provisionrv1.Consistency_CONSISTENCY_STALE {
				continue // This server's copy of the data key may not have arrived yet.
			}
			return nil, err
		}
		resp, err := s.written(ctx, req.RequestId, &raftlogv1.Command{Kind: &raftlogv1.Command_PutSecret{
			PutSecret: &raftlogv1.PutSecret{Secret: secret, Uid: uid, SameValue: s.hasValue(snapshot, req.Name, req.Value)},
		}})
		if err == nil {
			resp.Rollouts = why.RolloutsOfSecret(s.State.Read(), req.Name, time.Now())
		}
		// A request id keeps its first result.
		if !errs.Is(err, errs.Conflict) || req.RequestId != "" || try == secretTries {
			return resp, err
		}
	}
}

// hasValue reports whether a secret is known to have a value already.
func (s *secretService) hasValue(snapshot *state.Snapshot, name string, value []byte) bool {
	secret := snapshot.Secret(name)
	if secret == nil || snapshot.FeatureLevel() < state.LevelBrakes {
		return false
	}
	current, err := s.Authority.OpenSecret(secret)
	return err == nil && subtle.ConstantTimeCompare(current, value) == 1
}

func (s *secretService) DeleteSecret(ctx context.Context, req *provisionrv1.DeleteSecretRequest) (*provisionrv1.WriteResponse, error) {
	return s.written(ctx, req.RequestId, deleteObject("secrets", req.Name))
}

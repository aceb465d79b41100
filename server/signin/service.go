package signin

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/state"
)

// Lifetime is how long a session lasts at most.
const Lifetime = 12 * time.Hour

// Log is the replicated log.
type Log interface {
	Sync(ctx context.Context, c provisionrv1.Consistency) error
	Do(ctx context.Context, caller *provisionrv1.Caller, requestID string, cmd *raftlogv1.Command) (*provisionrv1.Version, error)
}

// Config of a Service. All fields except OIDC are required.
type Config struct {
	Door  *auth.Door
	Log   Log
	State func() *state.Snapshot
	// OIDC must have passed [OIDC.Check]. Default: only tokens can sign in.
	OIDC OIDC
}

// Service creates sessions. It is safe for concurrent use.
type Service struct {
	provisionrv1.UnimplementedSignInServiceServer
	config Config
	issuer *issuer
}

// New returns a Service.
func New(c Config) *Service { return &Service{config: c, issuer: newIssuer(c.OIDC)} }

// WithToken returns a session with the rights of a token. A session's own secret is returned as it is, so that it cannot
// extend itself.
func (s *Service) WithToken(ctx context.Context, secret, remote string) (*provisionrv1.NewSession, error) {
	// Catch up first, in case the token was just created or replaced. A wrong token is reported even without a quorum.
	behind := s.config.Log.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	caller, err := s.config.Door.AuthenticateToken(secret, remote)
	if err != nil {
		s.config.Door.AuditSignIn(nil, remote, err)
		return nil, err
	}
	parent := caller.Token
	if parent.GetSession() != nil {
		return &provisionrv1.NewSession{Secret: secret, Expires: parent.GetExpires(), User: parent.GetUser()}, nil
	}
	if behind != nil {
		return nil, behind
	}
	return s.create(ctx, remote, &provisionrv1.Token{
		User: parent.GetUser(), Role: min(parent.GetRole(), state.HighestRole(s.config.State().User(parent.GetUser()))),
		Pools: parent.GetPools(), Expires: parent.GetExpires(), Session: &provisionrv1.SessionOrigin{Token: parent.GetMetadata().GetName()},
	})
}

// create gives a session its name, secret and expiry, and commits it.
func (s *Service) create(ctx context.Context, remote string, token *provisionrv1.Token) (*provisionrv1.NewSession, error) {
	id := strings.ToLower(rand.Text())
	token.Metadata = &provisionrv1.Metadata{Name: "session-" + id[:12]}
	if latest := time.Now().Add(Lifetime); token.Expires == nil || token.Expires.AsTime().After(latest) {
		token.Expires = timestamppb.New(latest)
	}
	session := &provisionrv1.NewSession{Expires: token.Expires, User: token.User}
	session.Secret, token.SecretSha256 = auth.NewToken(token.Metadata.Name)
	_, err := s.config.Log.Do(ctx, &provisionrv1.Caller{Name: token.User, Kind: string(pki.User)}, id, &raftlogv1.Command{
		Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: []*provisionrv1.Object{state.ObjectOf(token)}, Uids: []string{id}}},
	})
	s.config.Door.AuditSignIn(token, remote, err)
	if err != nil {
		return nil, err
	}
	return session, nil
}

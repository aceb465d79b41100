package signin

import (
	"context"

	"golang.org/x/oauth2"
	"google.golang.org/grpc/peer"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Issuer returns the URL of the OpenID Connect issuer, or "" if none is configured.
func (s *Service) Issuer() string { return s.config.OIDC.Issuer }

// Begin returns the issuer's page to send a browser to, and the secret that [Service.Finish] needs.
func (s *Service) Begin(ctx context.Context, redirectURL string) (authURL, attempt string, err error) {
	attempt = oauth2.GenerateVerifier()
	authURL, err = s.issuer.authURL(ctx, redirectURL, attempt)
	return authURL, attempt, err
}

// Finish verifies the issuer's response and returns a session of the user that the person matches.
func (s *Service) Finish(ctx context.Context, req *provisionrv1.FinishSignInRequest, remote string) (*provisionrv1.NewSession, error) {
	if err := s.config.Door.LimitAnonymous(remote); err != nil {
		return nil, err
	}
	token, err := s.admit(ctx, req)
	if err != nil {
		s.config.Door.AuditSignIn(nil, remote, err)
		return nil, err
	}
	return s.create(ctx, remote, token)
}

func (s *Service) admit(ctx context.Context, req *provisionrv1.FinishSignInRequest) (*provisionrv1.Token, error) {
	// A code works only once, so wait for the cluster before using it.
	if err := s.config.Log.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		return nil, err
	}
	who, err := s.issuer.identify(ctx, req)
	if err != nil {
		return nil, err
	}
	return match(s.config.State(), who, req.GetUser())
}

// match returns the session of the user that fits a person best, or of the wanted user. Users that name the person come before
// those that name a group; then the higher role wins, then the first name. A disabled user that names the person blocks the
// sign-in, because otherwise a group would let them back in.
func match(snapshot *state.Snapshot, who person, wanted string) (best *provisionrv1.Token, err error) {
	for _, tier := range []struct {
		claims   []string
		personal bool
	}{{who.own, true}, {who.groups, false}} {
		for user := range snapshot.Users() {
			name, role, disabled := user.GetMetadata().GetName(), state.HighestRole(user), user.GetSpec().GetDisabled()
			for _, claim := range tier.claims {
				switch {
				case !state.Admits(user, claim):
				case disabled && tier.personal:
					return nil, errs.New(errs.Denied, "cannot sign in as %q: user %s is disabled", who.name, name).WithHint("ask an admin")
				case !disabled && (wanted == "" || wanted == name) && role > best.GetRole():
					best = &provisionrv1.Token{User: name, Role: role, Session: &provisionrv1.SessionOrigin{Person: who.name, Claim: claim}}
				}
			}
		}
		if best != nil {
			return best, nil
		}
	}
	return nil, errs.New(errs.Denied, "cannot sign in as %q: no user matches", who.name).
		WithHint("ask an admin to add one of %q, or one of your groups, to spec.oidc of a User; only verified email addresses count", who.own)
}

// BeginSignIn is [Service.Begin] for gRPC clients.
func (s *Service) BeginSignIn(ctx context.Context, req *provisionrv1.BeginSignInRequest) (*provisionrv1.BeginSignInResponse, error) {
	authURL, attempt, err := s.Begin(ctx, req.GetRedirectUrl())
	if err != nil {
		return nil, err
	}
	return &provisionrv1.BeginSignInResponse{Url: authURL, Attempt: attempt}, nil
}

// FinishSignIn is [Service.Finish] for gRPC clients.
func (s *Service) FinishSignIn(ctx context.Context, req *provisionrv1.FinishSignInRequest) (*provisionrv1.NewSession, error) {
	var remote string
	if from, ok := peer.FromContext(ctx); ok {
		remote = from.Addr.String()
	}
	return s.Finish(ctx, req, remote)
}

package api

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/principal"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

const (
	defaultSSHTTL = time.Hour
	// maxSSHPrincipals is the most that OpenSSH reads in a certificate (SSHKEY_CERT_MAX_PRINCIPALS).
	maxSSHPrincipals = 256
)

// SignSshKey issues a short-lived OpenSSH user certificate for the caller's public key.
func (s *accessService) SignSshKey(ctx context.Context, req *provisionrv1.SignSshKeyRequest) (*provisionrv1.SignSshKeyResponse, error) {
	ttl, err := boundedDuration("ttl", req.Ttl, defaultSSHTTL, state.MaxSSHTTL)
	if err != nil {
		return nil, err
	}
	caller := auth.CallerOf(ctx)
	// The certificate must not outlive the caller's credential.
	if s := auth.FromContext(ctx); s != nil && !s.Expires.IsZero() {
		if ttl = min(ttl, time.Until(s.Expires)); ttl <= 0 {
			return nil, errs.New(errs.Unauthenticated, "cannot certify a key: your credential has expired")
		}
	}
	logins, all, err := sshPrincipals(s.State.Read(), auth.FromContext(ctx))
	if err != nil {
		return nil, err
	}
	signed, err := s.Authority.SignUser(req.PublicKey, caller.GetKind()+" "+caller.GetName(), all, ttl)
	if err != nil {
		return nil, err
	}
	// sshd logs only the certificate's serial number, so log which caller it belongs to.
	s.Logger.LogAttrs(ctx, slog.LevelInfo, "key certified for ssh", slog.String("caller", caller.GetName()), slog.Uint64("serial", signed.Serial),
		slog.Any("principals", signed.Principals), slog.Time("expires", signed.Expires))
	return &provisionrv1.SignSshKeyResponse{
		Certificate: signed.Line, Principals: logins, Expires: timestamppb.New(signed.Expires),
	}, nil
}

// sshPrincipals returns the principals for a caller's certificate. logins are the principals that grant access. all is the full list:
// it adds revocation IDs, by which machines reject the certificate once the user or the credential is revoked.
func sshPrincipals(snapshot *state.Snapshot, session *auth.Session) (logins, all []string, err error) {
	name, rights := session.Caller.GetName(), session.Rights()
	if logins = rights.SSHPrincipals(); len(logins) == 0 {
		return nil, nil, errs.New(errs.Denied, "cannot certify a key: %s is neither an operator of the cluster nor the owner of a pool", name).
			WithHint("ask an admin to set owner in your grant; a pool's operator can also use `provisionr exec`")
	}
	// Only operators of the whole cluster get their own name as a principal. For the owner of a pool, it would give access to the
	// accounts of that name in every pool.
	if rights.OperatesCluster() {
		logins = slices.Insert(logins, 0, name)
		for _, p := range logins {
			all = append(all, principal.Revocable(p))
		}
	}
	if session.Caller.GetKind() == "user" {
		// The certificate is tied to the user's next revocation. If the user has lost rights since the call was authenticated, the
		// revocation for that loss has already happened, and would miss this certificate.
		user, claim := snapshot.User(name), session.Token.GetSession().GetClaim()
		identityUnlinked := claim != "" && !state.Admits(user, claim)
		if !state.RightsOf(user).Covers(rights) || identityUnlinked {
			return nil, nil, errs.New(errs.Denied, "cannot certify a key: the rights of %s have just changed", name).WithHint("try again")
		}
		next, _ := snapshot.NextSSHRevocation(user)
		all = append(all, next.GetId())
	}
	credentials, err := credentialRevocations(snapshot, session)
	if all = slices.Concat(logins, all, credentials); len(all) > maxSSHPrincipals {
		return nil, nil, errs.New(errs.Exhausted, "cannot certify a key for %d pools: sshd would not read the certificate", len(logins)).
			WithHint("use a token that is limited to fewer pools")
	}
	return logins, all, err
}

// credentialRevocations returns the revocation IDs of the caller's credential, and of the certificate or tokens from which it was
// derived.
func credentialRevocations(snapshot *state.Snapshot, session *auth.Session) ([]string, error) {
	token := session.Token
	if token == nil {
		return []string{state.RevokedSerial(strings.TrimPrefix(session.Credential, "certificate "))}, nil
	}
	ids := []string{state.SSHRevocationOf(token).GetId()}
	if cert := token.GetSession().GetCertificate(); cert != nil {
		ids = append(ids, state.RevokedSerial(cert.GetSerial()))
	}
	for _, name := range []string{token.GetSession().GetToken(), token.GetParent()} {
		if origin := snapshot.Token(name); origin != nil {
			ids = append(ids, state.SSHRevocationOf(origin).GetId())
		} else if name != "" {
			return nil, errs.New(errs.Unauthenticated, "cannot certify a key: your session has ended").WithHint("run `provisionr login`")
		}
	}
	return ids, nil
}

func (s *accessService) GetSshAuthorities(ctx context.Context, _ *provisionrv1.GetSshAuthoritiesRequest) (*provisionrv1.GetSshAuthoritiesResponse, error) {
	if !auth.Sees(ctx, "") && len(auth.FromContext(ctx).Rights().SSHPrincipals()) == 0 {
		return nil, errs.New(errs.Denied, "cannot read the ssh authorities: that needs a role on the cluster, or a pool that you own").
			WithHint("ask an admin to set owner in your grant; a pool's operator can also use `provisionr exec`")
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	resp := &provisionrv1.GetSshAuthoritiesResponse{PublicKeys: s.Authority.SSHAuthorities()}
	grantedZones := map[string]bool{}
	for _, grant := range auth.FromContext(ctx).Grants() {
		grantedZones[snapshot.ZoneName(snapshot.Pool(grant.GetPool()))] = true
	}
	for z := range snapshot.Zones() {
		if auth.Sees(ctx, "") || grantedZones[z.GetMetadata().GetName()] {
			resp.Domains = append(resp.Domains, z.GetSpec().GetDomain())
		}
	}
	return resp, nil
}

package auth

import (
	"cmp"
	"context"
	"crypto/x509"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Session is an authenticated caller, with the rights that it had when it was authenticated. The rights consist of a role on the whole
// cluster and of grants, which give a higher role on single pools.
type Session struct {
	// Caller has the role on the whole cluster. Code that ignores grants therefore allows too little, never too much.
	Caller *provisionrv1.Caller
	// Credential names what the caller showed: "certificate SERIAL" or "token NAME".
	Credential string
	// Token is the record of that token, or nil for a certificate.
	Token *provisionrv1.Token
	// Person is who signed in through OpenID Connect, if anyone did.
	Person string
	// Expires is when the credential ends; the zero value if it does not.
	Expires time.Time

	// rights has the caller's role together with its grants.
	rights state.Rights
	// certificate is the one that the caller presented, or nil for a token.
	certificate *x509.Certificate
	// remote is the caller's network address.
	remote string
	// check authenticates again with the same credential.
	check func() (*Session, error)
}

// Who returns the name of the person who signed in, or else of the user, regardless of the credential. It returns "" for a nil session.
func (s *Session) Who() string {
	if s == nil {
		return ""
	}
	return cmp.Or(s.Person, s.Caller.GetName())
}

// Rights returns what the caller may do. A nil session may do nothing.
func (s *Session) Rights() state.Rights {
	switch {
	case s == nil:
		return state.Rights{}
	case s.rights.RoleOn("") != s.Caller.GetRole():
		// A session that was made from a caller alone has only that caller's role.
		return state.NewRights(s.Caller.GetRole())
	}
	return s.rights
}

// RoleOn returns the caller's role on a pool, or on the whole cluster for "". A nil session has no role.
func (s *Session) RoleOn(pool string) provisionrv1.Role { return s.Rights().RoleOn(pool) }

// Grants lists the pools on which the caller has a higher role than on the whole cluster, by name.
func (s *Session) Grants() []*provisionrv1.Grant { return s.Rights().Grants() }

// restrictTo lowers a user's rights to what one of its tokens allows.
func (s *Session) restrictTo(token *provisionrv1.Token) {
	s.rights = s.Rights().Through(token)
	s.Caller.Role = s.rights.RoleOn("")
}

// covers reports whether s has every right that the other session has.
func (s *Session) covers(other *Session) bool { return s.Rights().Covers(other.Rights()) }

type sessionKey struct{}

// NewContext returns a context that carries the session.
func NewContext(ctx context.Context, s *Session) context.Context {
	return context.WithValue(ctx, sessionKey{}, s)
}

// FromContext returns the session of a call, or nil.
func FromContext(ctx context.Context) *Session {
	s, _ := ctx.Value(sessionKey{}).(*Session)
	return s
}

// CallerOf returns the authenticated caller of a call, or nil.
func CallerOf(ctx context.Context) *provisionrv1.Caller {
	if s := FromContext(ctx); s != nil {
		return s.Caller
	}
	return nil
}

// Sees reports whether the caller may read a pool, or for "" what belongs to no pool.
func Sees(ctx context.Context, pool string) bool {
	return FromContext(ctx).RoleOn(pool) >= provisionrv1.Role_ROLE_VIEWER
}

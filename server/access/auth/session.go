package auth

import (
	"cmp"
	"context"
	"crypto/x509"
	"maps"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Session is an authenticated caller, with the rights that it had when it was authenticated.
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

	// grants are the roles on single pools that exceed the caller's role.
	grants map[string]provisionrv1.Role
	// certificate is the one that the caller presented, or nil for a token.
	certificate *x509.Certificate
	// remote is the caller's network address.
	remote string
	// check authenticates again with the same credential.
	check func() (*Session, error)
}

// Who names the person or else the user, whichever of their credentials they showed. It is "" for a nil session.
func (s *Session) Who() string {
	if s == nil {
		return ""
	}
	return cmp.Or(s.Person, s.Caller.GetName())
}

// RoleOn returns the caller's role on a pool, or on the whole cluster for "". A nil session has no role.
func (s *Session) RoleOn(pool string) provisionrv1.Role {
	if s == nil {
		return provisionrv1.Role_ROLE_UNSPECIFIED
	}
	return max(s.Caller.GetRole(), s.grants[pool])
}

// Grants lists the pools on which the caller has a higher role than on the whole cluster, by name.
func (s *Session) Grants() (grants []*provisionrv1.Grant) {
	for _, pool := range slices.Sorted(maps.Keys(s.grants)) {
		grants = append(grants, &provisionrv1.Grant{Pool: pool, Role: s.grants[pool]})
	}
	return grants
}

func (s *Session) grant(pool string, role provisionrv1.Role) {
	if role = min(role, provisionrv1.Role_ROLE_OPERATOR); pool == "" || role <= s.RoleOn(pool) {
		return
	}
	if s.grants == nil {
		s.grants = map[string]provisionrv1.Role{}
	}
	s.grants[pool] = role
}

// restrictTo lowers a user's rights to what one of its tokens allows.
func (s *Session) restrictTo(token *provisionrv1.Token) {
	role, grants, limit := s.Caller.Role, s.grants, token.GetRole()
	if limit == provisionrv1.Role_ROLE_UNSPECIFIED {
		limit = provisionrv1.Role_ROLE_ADMIN
	}
	pools := token.GetPools()
	s.Caller.Role, s.grants = provisionrv1.Role_ROLE_UNSPECIFIED, nil
	if len(pools) == 0 {
		s.Caller.Role, pools = min(role, limit), slices.Collect(maps.Keys(grants))
	}
	for _, pool := range pools {
		s.grant(pool, min(max(role, grants[pool]), limit))
	}
}

// covers reports whether s has every right that the other session has.
func (s *Session) covers(other *Session) bool {
	for pool, role := range other.grants {
		if s.RoleOn(pool) < role {
			return false
		}
	}
	return s.RoleOn("") >= other.RoleOn("")
}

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

// CallerOf returns who makes the call; nil where nobody was authenticated.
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

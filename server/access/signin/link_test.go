package signin

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

// callerWithCertificate returns ann with a certificate that lasts an hour.
func (r *fixture) callerWithCertificate() *auth.Session {
	authority, err := pki.NewAuthority("c-1", time.Now())
	r.must(err)
	key, err := pki.NewKey()
	r.must(err)
	cert, err := authority.Issue(pki.Leaf{ID: pki.ID{Cluster: "c-1", Kind: pki.User, Name: "ann"}, Key: key.Public(), TTL: time.Hour}, time.Now())
	r.must(err)
	r.roots = []*x509.Certificate{authority.Cert}
	s, err := r.config.Door.Authenticate(&http.Request{RemoteAddr: remote, TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}})
	r.must(err)
	return s
}

func (r *fixture) callerWithToken() *auth.Session { return r.session(r.token(time.Hour)) }

// callerWithSSO returns ann with the session of a single sign-on.
func (r *fixture) callerWithSSO() *auth.Session {
	origin := &provisionrv1.SessionOrigin{Person: "ann@example.com", Claim: "email:ann@example.com"}
	s, err := r.create(r.t.Context(), remote, "", &provisionrv1.Token{User: "ann", Role: provisionrv1.Role_ROLE_VIEWER, Session: origin})
	r.must(err)
	return r.session(s.GetSecret())
}

func (r *fixture) newLinkCode(caller *auth.Session) string {
	link, err := r.CreateLink(auth.NewContext(r.t.Context(), caller), "/pools/web")
	r.must(err)
	address, err := url.Parse(link.GetPath())
	r.must(err)
	return address.Query().Get("code")
}

func (r *fixture) withLink(code string) string {
	session, err := r.WithLink(r.t.Context(), code, remote)
	r.must(err)
	return session.GetSecret()
}

func (r *fixture) refusesLink(code string) bool {
	_, err := r.WithLink(r.t.Context(), code, remote)
	return errs.Is(err, errs.Unauthenticated)
}

func deleteCredential(r *fixture, s *auth.Session) {
	deletion := &raftlogv1.DeleteObject{Kind: "tokens", Name: s.Token.GetMetadata().GetName()}
	r.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteObject{DeleteObject: deletion}})
}

// A caller creates two one-time sign-in links and exchanges one for a session, which must have the caller's rights. Each case then
// invalidates the caller's credential, which must end both the session and the unused link.
func TestLinkGivesTheCallersRightsUntilItsCredentialEnds(t *testing.T) {
	for name, test := range map[string]struct {
		caller func(*fixture) *auth.Session
		end    func(*fixture, *auth.Session)
	}{
		"deleted token": {(*fixture).callerWithToken, deleteCredential},
		"signed out":    {(*fixture).callerWithSSO, deleteCredential},
		"lost claim":    {(*fixture).callerWithSSO, func(r *fixture, _ *auth.Session) { r.applyUser("ann", "role: viewer") }},
		"disabled user": {(*fixture).callerWithCertificate, func(r *fixture, _ *auth.Session) { r.applyUser("ann", "role: viewer, disabled: true") }},
		"retired CA":    {(*fixture).callerWithCertificate, func(r *fixture, _ *auth.Session) { r.roots = nil }},
		"revoked certificate": {(*fixture).callerWithCertificate, func(r *fixture, s *auth.Session) {
			revocation := &raftlogv1.Revocation{Id: state.RevokedSerial(strings.TrimPrefix(s.Credential, "certificate "))}
			r.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_Revoke{Revoke: &raftlogv1.Revoke{Revocation: revocation}}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, OIDC{})
			r.applyUser("ann", "role: viewer, grants: [{pool: db, role: operator}], oidc: {emails: [ann@example.com]}")
			caller := test.caller(r)
			secret, unspent := r.withLink(r.newLinkCode(caller)), r.newLinkCode(caller)
			rights := func(s *auth.Session) string {
				return fmt.Sprint(s.RoleOn(""), s.RoleOn("web"), s.RoleOn("db"), s.Person, s.Expires.Unix())
			}
			if got, want := rights(r.session(secret)), rights(caller); got != want {
				t.Errorf("the session has %s, want %s", got, want)
			}
			if last := r.trail[len(r.trail)-1]; last.GetOutcome() != "ok" || last.GetCredential() != caller.Credential && caller.Person == "" {
				t.Errorf("the trail has %v, want a sign-in with %s", last, caller.Credential)
			}
			if test.end(r, caller); r.session(secret) != nil || !r.refusesLink(unspent) {
				t.Error("the session or the link outlives the credential")
			}
		})
	}
}

func TestLinkWorksOnceAndForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(t, OIDC{})
		caller := r.callerWithCertificate()
		code, late := r.newLinkCode(caller), r.newLinkCode(caller)
		if holder, err := r.LinkHolder(t.Context(), code, remote); holder != "ann" {
			t.Errorf("the holder is %q, %v; want ann", holder, err)
		}
		// Simulate a race: another server validates the link before it is used here, and tries to create its session afterwards.
		checked, err := r.checkLink(t.Context(), code, remote)
		r.must(err)
		secret := r.withLink(code)
		if _, err := r.create(t.Context(), remote, checked.GetMetadata().GetName(), &provisionrv1.Token{
			User: "ann", Role: checked.GetRole(), Session: checked.GetSession(),
		}); err == nil || !r.refusesLink(code) {
			t.Error("the link worked twice")
		}
		if time.Sleep(linkLife); !r.refusesLink(late) || r.session(secret) == nil {
			t.Error("after a minute the link must have expired, and the session not")
		}
	})
}

func TestCodesAndCredentialsAreNotInterchangeable(t *testing.T) {
	r := newFixture(t, OIDC{})
	token := r.token(time.Hour)
	code := r.newLinkCode(r.session(token))
	if _, err := r.WithToken(t.Context(), code, remote); err == nil || r.session(code) != nil {
		t.Error("a code was accepted as a token")
	}
	guessed, _ := auth.NewToken(strings.Split(code, "_")[1])
	if !r.refusesLink(token) || !r.refusesLink(guessed) || !r.refusesLink("") {
		t.Error("something else was accepted as a code")
	}
}

// A single sign-on session opens 100 child sessions through links. That exceeds the limit of 64 sessions, and must not evict the
// parent. A child may not create links itself, because a grandchild would not end with the parent.
func TestOpenedSessionsDoNotDisplaceOrOutliveTheirParent(t *testing.T) {
	r := newFixture(t, OIDC{})
	caller := r.callerWithSSO()
	var last string
	for range 100 {
		last = r.withLink(r.newLinkCode(caller))
	}
	if _, err := r.CreateLink(auth.NewContext(t.Context(), r.session(last)), ""); err == nil {
		t.Error("a session that would not end with the first was offered")
	}
}

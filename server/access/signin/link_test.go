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

// certified returns ann with a certificate that lasts an hour.
func (r *rig) certified() *auth.Session {
	authority, err := pki.NewAuthority("c-1", time.Now())
	r.ok(err)
	key, err := pki.NewKey()
	r.ok(err)
	cert, err := authority.Issue(pki.Leaf{ID: pki.ID{Cluster: "c-1", Kind: pki.User, Name: "ann"}, Key: key.Public(), TTL: time.Hour}, time.Now())
	r.ok(err)
	r.roots = []*x509.Certificate{authority.Cert}
	s, err := r.config.Door.Authenticate(&http.Request{RemoteAddr: remote, TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}})
	r.ok(err)
	return s
}

func (r *rig) tokenHolder() *auth.Session { return r.session(r.token(time.Hour)) }

// person returns ann with the session of a single sign-on.
func (r *rig) person() *auth.Session {
	origin := &provisionrv1.SessionOrigin{Person: "ann@example.com", Claim: "email:ann@example.com"}
	s, err := r.create(r.t.Context(), remote, "", &provisionrv1.Token{User: "ann", Role: provisionrv1.Role_ROLE_VIEWER, Session: origin})
	r.ok(err)
	return r.session(s.GetSecret())
}

func (r *rig) code(caller *auth.Session) string {
	link, err := r.CreateLink(auth.NewContext(r.t.Context(), caller), "/pools/web")
	r.ok(err)
	address, err := url.Parse(link.GetPath())
	r.ok(err)
	return address.Query().Get("code")
}

func (r *rig) withLink(code string) string {
	session, err := r.WithLink(r.t.Context(), code, remote)
	r.ok(err)
	return session.GetSecret()
}

func (r *rig) refuses(code string) bool {
	_, err := r.WithLink(r.t.Context(), code, remote)
	return errs.Is(err, errs.Unauthenticated)
}

func deleteCredential(r *rig, s *auth.Session) {
	deletion := &raftlogv1.DeleteObject{Kind: "tokens", Name: s.Token.GetMetadata().GetName()}
	r.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteObject{DeleteObject: deletion}})
}

func TestLinkGivesTheCallersRightsUntilItsCredentialEnds(t *testing.T) {
	for name, test := range map[string]struct {
		caller func(*rig) *auth.Session
		end    func(*rig, *auth.Session)
	}{
		"deleted token": {(*rig).tokenHolder, deleteCredential},
		"signed out":    {(*rig).person, deleteCredential},
		"lost claim":    {(*rig).person, func(r *rig, _ *auth.Session) { r.user("ann", "role: viewer") }},
		"disabled user": {(*rig).certified, func(r *rig, _ *auth.Session) { r.user("ann", "role: viewer, disabled: true") }},
		"retired CA":    {(*rig).certified, func(r *rig, _ *auth.Session) { r.roots = nil }},
		"revoked certificate": {(*rig).certified, func(r *rig, s *auth.Session) {
			revocation := &raftlogv1.Revocation{Id: state.RevokedSerial(strings.TrimPrefix(s.Credential, "certificate "))}
			r.commit(&raftlogv1.Command{Kind: &raftlogv1.Command_Revoke{Revoke: &raftlogv1.Revoke{Revocation: revocation}}})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, OIDC{})
			r.user("ann", "role: viewer, grants: [{pool: db, role: operator}], oidc: {emails: [ann@example.com]}")
			caller := test.caller(r)
			secret, unspent := r.withLink(r.code(caller)), r.code(caller)
			rights := func(s *auth.Session) string {
				return fmt.Sprint(s.RoleOn(""), s.RoleOn("web"), s.RoleOn("db"), s.Person, s.Expires.Unix())
			}
			if got, want := rights(r.session(secret)), rights(caller); got != want {
				t.Errorf("the session has %s, want %s", got, want)
			}
			if last := r.trail[len(r.trail)-1]; last.GetOutcome() != "ok" || last.GetCredential() != caller.Credential && caller.Person == "" {
				t.Errorf("the trail has %v, want a sign-in with %s", last, caller.Credential)
			}
			if test.end(r, caller); r.session(secret) != nil || !r.refuses(unspent) {
				t.Error("the session or the link outlives the credential")
			}
		})
	}
}

func TestLinkWorksOnceAndForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, OIDC{})
		caller := r.certified()
		code, late := r.code(caller), r.code(caller)
		if holder, err := r.LinkHolder(t.Context(), code, remote); holder != "ann" {
			t.Errorf("the holder is %q, %v; want ann", holder, err)
		}
		// Another server has checked the link, and commits second.
		checked, err := r.checkLink(t.Context(), code, remote)
		r.ok(err)
		secret := r.withLink(code)
		if _, err := r.create(t.Context(), remote, checked.GetMetadata().GetName(), &provisionrv1.Token{
			User: "ann", Role: checked.GetRole(), Session: checked.GetSession(),
		}); err == nil || !r.refuses(code) {
			t.Error("the link worked twice")
		}
		if time.Sleep(linkLife); !r.refuses(late) || r.session(secret) == nil {
			t.Error("after a minute the link must have expired, and the session not")
		}
	})
}

func TestCodesAndCredentialsAreNotInterchangeable(t *testing.T) {
	r := newRig(t, OIDC{})
	token := r.token(time.Hour)
	code := r.code(r.session(token))
	if _, err := r.WithToken(t.Context(), code, remote); err == nil || r.session(code) != nil {
		t.Error("a code was accepted as a token")
	}
	guessed, _ := auth.NewToken(strings.Split(code, "_")[1])
	if !r.refuses(token) || !r.refuses(guessed) || !r.refuses("") {
		t.Error("something else was accepted as a code")
	}
}

func TestOpenedSessionsDoNotDisplaceOrOutliveTheirParent(t *testing.T) {
	r := newRig(t, OIDC{})
	caller := r.person()
	var last string
	for range 100 {
		last = r.withLink(r.code(caller))
	}
	if _, err := r.CreateLink(auth.NewContext(t.Context(), r.session(last)), ""); err == nil {
		t.Error("a session that would not end with the first was offered")
	}
}

package signin

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// fakeIssuer is an OpenID Connect issuer whose responses the test dictates: the authorization code is a script, encoded as JSON.
type fakeIssuer struct{ *httptest.Server }

// script has the claims of the ID token, and those of the UserInfo endpoint, which fails if there are none.
type script struct{ ID, Info claims }

// startFakeIssuer serves the tenants "contoso" and "common" at the paths of Entra ID.
func startFakeIssuer(t *testing.T) *fakeIssuer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	s := &fakeIssuer{httptest.NewServer(mux)}
	t.Cleanup(s.Close)
	reply := func(w http.ResponseWriter, c claims) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(c)
	}
	mux.Handle("/keys", &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: key.Public(), KeyID: "1", Algorithm: oidc.ES256}}})
	mux.HandleFunc("/{tenant}/v2.0/.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) {
		reply(w, claims{
			"issuer":   s.issuer(strings.Replace(r.PathValue("tenant"), "common", "{tenantid}", 1)),
			"jwks_uri": s.URL + "/keys", "token_endpoint": s.URL + "/token", "userinfo_endpoint": s.URL + "/userinfo",
			"id_token_signing_alg_values_supported": []string{oidc.ES256},
		})
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		var code struct{ ID, Info json.RawMessage }
		_ = json.Unmarshal([]byte(r.FormValue("code")), &code)
		reply(w, claims{"access_token": "secret" + string(code.Info), "id_token": oidctest.SignIDToken(key, "1", oidc.ES256, string(code.ID))})
	})
	mux.HandleFunc("/userinfo", func(w http.ResponseWriter, r *http.Request) {
		if info := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer secret"); info != "null" {
			fmt.Fprint(w, info)
			return
		}
		http.Error(w, "cannot check "+r.Header.Get("Authorization"), http.StatusBadGateway)
	})
	return s
}

func (s *fakeIssuer) issuer(tenant string) string { return s.URL + "/" + tenant + "/v2.0" }

func (s *fakeIssuer) newFixture(t *testing.T) *fixture {
	r := newFixture(t, OIDC{Issuer: s.issuer("contoso"), ClientID: "app"})
	r.applyUser("sre", "role: operator, oidc: {groups: [sre], subjects: [carl]}")
	return r
}

// outcome signs in, and returns "USER as PERSON", or the error's kind, message and hint.
func (s *fakeIssuer) outcome(r *fixture, responses script) string {
	attempt := strings.Repeat("a", minAttempt)
	id := claims{"iss": s.issuer("contoso"), "aud": "app", "sub": "x7", "nonce": derive("nonce", attempt)}
	id["exp"] = time.Now().Add(time.Hour).Unix()
	maps.Copy(id, responses.ID)
	code, err := json.Marshal(script{id, responses.Info})
	r.must(err)
	query := url.Values{"code": {string(code)}, "state": {derive("state", attempt)}}
	req := &provisionrv1.FinishSignInRequest{RedirectUrl: redirect, Attempt: attempt, Query: query.Encode()}
	session, err := r.Finish(r.t.Context(), req, remote)
	if err != nil {
		return fmt.Sprintf("%s: %v: %s", errs.KindOf(err), err, errs.HintOf(err))
	}
	return session.GetUser() + " as " + r.trail[len(r.trail)-1].GetPerson()
}

// The tokens follow Microsoft's "ID token claims reference" and "Optional claims reference".
// Safeguard: An address that the issuer has not marked as verified matches no user.
func TestEntraTokens(t *testing.T) {
	const ann = "ann@example.com"
	issuer := startFakeIssuer(t)
	overage, graph := claims{"groups": "src1"}, claims{"src1": claims{"endpoint": issuer.URL + "/getMemberObjects"}}
	for _, test := range []struct {
		name string
		id   claims
		want string
	}{
		{"verified domain", claims{"email": ann, "xms_edov": true}, "ann as " + ann},
		{"mark as a string", claims{"email": ann, "xms_edov": "1"}, "ann as " + ann},
		{"unverified domain", claims{"email": ann, "xms_edov": false}, "does not mark it as verified"},
		{"email_verified comes first", claims{"email": ann, "xms_edov": true, "email_verified": false}, "does not mark it as verified"},
		{"no mark", claims{"email": ann}, "add the optional claim xms_edov"},
		{"usernames do not match", claims{"preferred_username": ann, "upn": ann, "xms_edov": true}, "sent no email address"},
		{"usernames are shown with the subject", claims{"preferred_username": ann, "groups": []string{"sre"}}, "sre as " + ann + " (x7)"},
		{"other groups", claims{"groups": []string{"dev", "ops"}}, `spelled as in "dev, ops"`},
		{"overage", claims{"_claim_names": overage, "_claim_sources": graph}, "more than 200"},
		{"hasgroups", claims{"hasgroups": true}, "only the groups assigned to the application"},
		{"overage of a listed person", claims{"_claim_names": overage, "_claim_sources": graph, "email": ann, "xms_edov": true}, "ann as " + ann},
		{"another tenant", claims{"iss": issuer.issuer("fabrikam"), "email": ann, "xms_edov": true}, "issued by a different provider"},
	} {
		maps.Copy(test.id, claims{"ver": "2.0", "tid": "contoso", "uti": "u1", "oid": "o1"})
		if got := issuer.outcome(issuer.newFixture(t), script{ID: test.id}); !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestIssuerUnderAnotherName(t *testing.T) {
	issuer := startFakeIssuer(t)
	for address, want := range map[string]string{issuer.issuer("common"): "every tenant", issuer.issuer("contoso") + "/": "calls itself"} {
		if _, _, err := newFixture(t, OIDC{Issuer: address}).Begin(t.Context(), redirect); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", address, err, want)
		}
	}
}

// Safeguard: A failing UserInfo endpoint lets nobody become another user or get past a disabled one.
func TestUserInfo(t *testing.T) {
	const ann, refused = "ann@example.com", "unavailable: "
	issuer, sre := startFakeIssuer(t), []string{"sre"}
	// User ann is matched by her email address, and user sre by the group "sre" or the subject "carl". otherUser is the spec of a third
	// user. Each name says what the UserInfo endpoint does. If it fails, the sign-in succeeds only if the missing claims could not have
	// changed the choice of user.
	for _, test := range []struct {
		name, otherUser string
		responses       script
		want            string
	}{
		{"fails, address is verified", "", script{ID: claims{"email": ann, "email_verified": true}}, "ann as "},
		{"fails, no address outranks the subject", "", script{ID: claims{"sub": "carl"}}, "sre as carl"},
		{"fails, an address could outrank it", "role: admin, oidc: {emails: [a@b.c]}", script{ID: claims{"sub": "carl"}}, refused},
		{"fails, an address could win the tie", "role: operator, oidc: {emails: [a@b.c]}", script{ID: claims{"sub": "carl"}}, refused},
		{"fails, an address could block", "role: viewer, disabled: true, oidc: {emails: [a@b.c]}", script{ID: claims{"sub": "carl"}}, refused},
		{"fails, an address would come before the group", "", script{ID: claims{"groups": sre}}, refused},
		{"fails, groups are unknown", "", script{ID: claims{"email": "bob@example.com", "email_verified": true}}, refused},
		{"describes another person", "", script{Info: claims{"sub": "other", "groups": sre}}, refused},
		{"adds groups and a name", "", script{Info: claims{"sub": "x7", "groups": sre, "preferred_username": "bob"}}, "sre as bob (x7)"},
		{"marks another address", "", script{claims{"email": ann}, claims{"sub": "x7", "email": "a@b.c", "email_verified": true}}, "denied: "},
		{"adds an address to a mark", "", script{claims{"email_verified": true}, claims{"sub": "x7", "email": ann}}, "denied: "},
		{"does not overrule the token", "", script{claims{"groups": []string{}}, claims{"sub": "x7", "groups": sre}}, "denied: "},
	} {
		r := issuer.newFixture(t)
		if test.otherUser != "" {
			r.applyUser("other", test.otherUser)
		}
		if got := issuer.outcome(r, test.responses); !strings.HasPrefix(got, test.want) || strings.Contains(got, "secret") {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func FuzzClaims(f *testing.F) {
	f.Add(`{"sub": "x", "name": "a\u001b[2J", "email_verified": [], "groups": [1, "a"], "_claim_names": {"groups": 1}}`)
	f.Fuzz(func(t *testing.T, token string) {
		who := person{groupsClaim: "groups"}
		if json.Unmarshal([]byte(token), &who.claims) != nil {
			return
		}
		if name := who.String(); len(name) > maxText || strings.ContainsFunc(name+who.errNoMatchingUser().Error(), unicode.IsControl) {
			t.Errorf("name %q, refusal %q", name, who.errNoMatchingUser())
		}
	})
}

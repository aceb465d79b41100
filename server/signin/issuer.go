package signin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// issuerTimeout bounds one request to the issuer, and maxResponse its response in bytes.
	issuerTimeout = 30 * time.Second
	maxResponse   = 1 << 20
	// maxText bounds text from the issuer in records and errors, in bytes.
	maxText = 255
	// minAttempt is the shortest code verifier (RFC 7636 section 4.1).
	minAttempt = 43
)

// OIDC configures sign-in through an OpenID Connect issuer.
type OIDC struct {
	// Issuer is the issuer's URL. Default: no issuer.
	Issuer string
	// ClientID is required with Issuer. ClientSecret is empty for a public client.
	ClientID, ClientSecret string
	// Scopes are requested in addition to openid and email.
	Scopes []string
	// GroupsClaim is the claim that lists a person's groups. Default: groups.
	GroupsClaim string
}

// Check validates the settings without contacting the issuer.
func (o OIDC) Check() error {
	if (o.Issuer == "") != (o.ClientID == "") {
		return errs.New(errs.Invalid, "--oidc-issuer and --oidc-client-id must be used together").WithHint("give both or neither")
	}
	if o.Issuer != "" && !secure(o.Issuer) {
		return errs.New(errs.Invalid, "--oidc-issuer: not an https URL").WithHint("for example https://accounts.example.com; http works only on a loopback address")
	}
	return nil
}

func secure(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.User != nil {
		return false
	}
	host, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || u.Scheme == "http" && host.IsLoopback()
}

// issuer is a client of the configured issuer.
type issuer struct {
	OIDC
	http *http.Client
	// provider is set by the first successful discovery. It refreshes signing keys by itself.
	provider atomic.Pointer[oidc.Provider]
}

func newIssuer(o OIDC) *issuer {
	return &issuer{OIDC: o, http: &http.Client{Timeout: issuerTimeout, Transport: boundedTransport{}}}
}

type boundedTransport struct{}

func (boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponse)
	}
	return resp, err
}

func (i *issuer) discover(ctx context.Context, redirectURL string) (*oidc.Provider, *oauth2.Config, error) {
	if i.Issuer == "" {
		return nil, nil, errs.New(errs.Unsupported, "cannot sign in: this server has no OpenID Connect issuer").
			WithHint("use a token or certificate, or start the servers with --oidc-issuer and --oidc-client-id")
	}
	provider := i.provider.Load()
	if provider == nil {
		var err error
		if provider, err = oidc.NewProvider(oidc.ClientContext(ctx, i.http), i.Issuer); err != nil {
			return nil, nil, i.unreachable(err)
		}
		i.provider.Store(provider)
	}
	endpoint := provider.Endpoint()
	if i.ClientSecret == "" {
		endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return provider, &oauth2.Config{
		ClientID: i.ClientID, ClientSecret: i.ClientSecret, Endpoint: endpoint, RedirectURL: redirectURL,
		Scopes: append([]string{oidc.ScopeOpenID, "email"}, i.Scopes...),
	}, nil
}

func (i *issuer) unreachable(err error) error {
	return errs.New(errs.Unavailable, "cannot use the issuer %s: %s", i.Issuer, text.Clip(err.Error(), maxText)).
		WithHint("check --oidc-issuer and that the server can reach it; tokens and certificates still work")
}

func rejected(reason string) error {
	return errs.New(errs.Unauthenticated, "cannot sign in: %s", text.Clip(reason, maxText)).WithHint("start the sign-in again")
}

// derive returns a public value that only the holder of the attempt can have chosen.
func derive(purpose, attempt string) string {
	sum := sha256.Sum256([]byte(purpose + " " + attempt))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func (i *issuer) authURL(ctx context.Context, redirectURL, attempt string) (string, error) {
	_, client, err := i.discover(ctx, redirectURL)
	if err != nil {
		return "", err
	}
	return client.AuthCodeURL(derive("state", attempt), oauth2.S256ChallengeOption(attempt), oidc.Nonce(derive("nonce", attempt))), nil
}

// codeOf returns the authorization code in the issuer's response to an attempt.
func codeOf(query, attempt string) (string, error) {
	values, err := url.ParseQuery(query)
	switch {
	case err != nil || len(attempt) < minAttempt || values.Get("state") != derive("state", attempt):
		return "", rejected("the response belongs to another sign-in")
	case values.Get("code") == "":
		return "", rejected("the issuer refused: " + cmp.Or(values.Get("error_description"), values.Get("error"), "no reason given"))
	}
	return values.Get("code"), nil
}

// identify redeems the code and verifies the ID token (OpenID Connect Core 1.0 section 3.1.3.7).
func (i *issuer) identify(ctx context.Context, req *provisionrv1.FinishSignInRequest) (person, error) {
	code, err := codeOf(req.GetQuery(), req.GetAttempt())
	if err != nil {
		return person{}, err
	}
	provider, client, err := i.discover(ctx, req.GetRedirectUrl())
	if err != nil {
		return person{}, err
	}
	ctx = oidc.ClientContext(ctx, i.http)
	tokens, err := client.Exchange(ctx, code, oauth2.VerifierOption(req.GetAttempt()))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return person{}, rejected("the issuer refused the code: " + cmp.Or(refusal.ErrorCode, refusal.Response.Status))
	} else if err != nil {
		return person{}, i.unreachable(err)
	}
	raw, _ := tokens.Extra("id_token").(string)
	id, err := provider.Verifier(&oidc.Config{ClientID: i.ClientID}).Verify(ctx, raw)
	if err != nil {
		return person{}, rejected(err.Error())
	}
	var claims map[string]any
	if id.Nonce != derive("nonce", req.GetAttempt()) || id.Claims(&claims) != nil {
		return person{}, rejected("the ID token belongs to another sign-in")
	}
	groupsClaim := cmp.Or(i.GroupsClaim, "groups")
	// Strict issuers return these claims only from the UserInfo endpoint (section 5.4).
	if (claims["email_verified"] == nil || claims[groupsClaim] == nil) && provider.UserInfoEndpoint() != "" {
		info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
		var more map[string]any
		if err != nil || info.Subject != id.Subject || info.Claims(&more) != nil {
			return person{}, rejected("the issuer's UserInfo endpoint did not describe this person")
		}
		if more["email"] != nil && more["email"] != claims["email"] {
			delete(claims, "email_verified") // It was about the other address.
		}
		maps.Copy(claims, more)
	}
	return personOf(id.Subject, claims, groupsClaim), nil
}

// person is somebody whom the issuer has identified.
type person struct {
	// name is the verified email address, or else the subject.
	name string
	// own and groups are claims in the form that auth.Admits takes.
	own, groups []string
}

func personOf(subject string, claims map[string]any, groupsClaim string) person {
	p := person{name: subject, own: []string{"subject:" + subject}}
	// Amazon Cognito sends the boolean as a string.
	verified := claims["email_verified"] == true || claims["email_verified"] == "true"
	if email, _ := claims["email"].(string); email != "" && verified {
		p.name, p.own = email, append(p.own, "email:"+email)
	}
	p.name = text.Clip(p.name, maxText)
	groups, isList := claims[groupsClaim].([]any)
	if !isList {
		groups = []any{claims[groupsClaim]}
	}
	for _, group := range groups {
		if name, ok := group.(string); ok {
			p.groups = append(p.groups, "group:"+name)
		}
	}
	return p
}

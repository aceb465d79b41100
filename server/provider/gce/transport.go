package gce

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"cloud.google.com/go/auth"
	"golang.org/x/oauth2"
	"google.golang.org/api/compute/v1"
	"google.golang.org/api/option"
	htransport "google.golang.org/api/transport/http"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Classes of calls: the groups of methods that have a quota of their own
// (https://cloud.google.com/compute/docs/api-rate-limits).
const (
	readClass      = "read"
	listClass      = "list"
	operationClass = "operation"
	writeClass     = "write"
)

func newLimiter(rate float64) *provider.Limiter {
	classes := map[string]provider.Bucket{}
	for _, class := range []string{readClass, listClass, operationClass, writeClass} {
		classes[class] = provider.Bucket{Size: callsPerSecond, Rate: callsPerSecond}
	}
	return provider.NewLimiter(provider.Bucket{Size: int(rate), Rate: rate}, classes)
}

// classOf returns the quota group of a request.
func classOf(r *http.Request) string {
	segments := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	last := segments[len(segments)-1]
	switch {
	case strings.Contains(r.URL.Path, "/operations/"):
		return operationClass
	case r.Method != http.MethodGet:
		return writeClass
	case strings.Contains(r.URL.Path, "/aggregated/"):
		return listClass
	}
	switch last {
	case "instances", "disks", "firewalls", "images", "machineTypes", "diskTypes", "zones", "regions", "networks", "subnetworks",
		"resourcePolicies", "addresses", "routers", "routes":
		return listClass
	}
	return readClass
}

// tokenMarker is an http.RoundTripper that turns failures to get an access token into a *tokenError. A request passes through
// tokenMarker, then Google's authenticating transport, then sentMarker. If it fails before it reaches sentMarker, getting the token
// failed.
type tokenMarker struct{ base http.RoundTripper }

func (m tokenMarker) RoundTrip(r *http.Request) (*http.Response, error) {
	sent := new(atomic.Bool)
	response, err := m.base.RoundTrip(r.WithContext(context.WithValue(r.Context(), sentKey{}, sent)))
	if err != nil && !sent.Load() && r.Context().Err() == nil {
		err = &tokenError{err}
	}
	return response, err
}

// sentKey is the context key of the flag that sentMarker sets.
type sentKey struct{}

// sentMarker is an http.RoundTripper that records, for tokenMarker, that a request has passed the authenticating transport.
type sentMarker struct{ base http.RoundTripper }

func (n *sentMarker) RoundTrip(r *http.Request) (*http.Response, error) {
	if sent, ok := r.Context().Value(sentKey{}).(*atomic.Bool); ok {
		sent.Store(true)
	}
	return n.base.RoundTrip(r)
}

// tokenError is a failure to get an access token.
type tokenError struct{ cause error }

func (e *tokenError) Error() string { return "cannot get an access token" }
func (e *tokenError) Unwrap() error { return e.cause }

// temporary reports whether a token error is temporary: the issuer was unreachable or failed.
func (e *tokenError) temporary() bool {
	var retrieve *oauth2.RetrieveError
	var issue *auth.Error
	var network net.Error
	status := 0
	switch {
	case errors.As(e.cause, &retrieve) && retrieve.Response != nil:
		status = retrieve.Response.StatusCode
	case errors.As(e.cause, &issue) && issue.Response != nil:
		status = issue.Response.StatusCode
	default:
		return errors.As(e.cause, &network)
	}
	return status >= 500 || status == http.StatusTooManyRequests
}

// endpointOf validates a custom endpoint and returns the API's base URL, or "" to use Google's.
func endpointOf(e *provisionrv1.Endpoint) (string, error) {
	if e.GetUrl() == "" {
		return "", nil
	}
	u, err := url.Parse(e.GetUrl())
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" || u.RawQuery != "" {
		return "", provider.Errorf(provider.Invalid, "gce: %q is not an endpoint such as https://compute.example.com/compute/v1/", e.GetUrl())
	}
	if strings.Trim(u.Path, "/") == "" {
		u.Path = "/compute/v1/"
	}
	return strings.TrimSuffix(u.String(), "/") + "/", nil
}

// baseTransport returns the transport that sends requests after credentials have been added.
func (p *Provider) baseTransport() (http.RoundTripper, error) {
	if p.config.HTTP != nil {
		return cmp.Or(p.config.HTTP.Transport, http.DefaultTransport), nil
	}
	return provider.Transport(p.config.Spec.GetCompute())
}

// client returns a rate-limited HTTP client whose access tokens have the given OAuth scope.
func (p *Provider) client(scope string) (*http.Client, error) {
	base, err := p.baseTransport()
	if err != nil {
		return nil, provider.Errorf(provider.Invalid, "gce: cannot reach the endpoint: %w", err)
	}
	// The token source keeps this context for refreshes, so it must outlive the call.
	ctx := context.Background()
	var transport http.RoundTripper = &sentMarker{base}
	if !p.config.Spec.GetUnauthenticated() {
		if transport, err = htransport.NewTransport(ctx, transport, option.WithScopes(scope)); err != nil {
			return nil, credentialsError()
		}
	}
	return &http.Client{Transport: provider.Limited{Base: tokenMarker{transport}, Limiter: p.limiter, Class: classOf}}, nil
}

func (p *Provider) newService() (*compute.Service, error) {
	client, err := p.client(compute.ComputeScope)
	if err != nil {
		return nil, err
	}
	options := []option.ClientOption{option.WithHTTPClient(client), option.WithUserAgent("provisionr")}
	if endpoint, err := endpointOf(p.config.Spec.GetCompute()); err != nil {
		return nil, err
	} else if endpoint != "" {
		options = append(options, option.WithEndpoint(endpoint))
	}
	service, err := compute.NewService(context.Background(), options...)
	if err != nil {
		return nil, provider.Errorf(provider.Invalid, "gce: cannot make a client: %w", err)
	}
	return service, nil
}

// credentialSources lists where the client library looks for credentials, in order
// (https://cloud.google.com/docs/authentication/application-default-credentials).
const credentialSources = "application default credentials: the file that GOOGLE_APPLICATION_CREDENTIALS names, " +
	"gcloud's application_default_credentials.json, the metadata server"

// credentialsError returns the error for missing or unusable credentials. It omits the cause, which may quote credential files or the
// token issuer's response.
func credentialsError() error {
	return provider.Errorf(provider.Unauthorized, "gce: no usable credentials (%s); set GOOGLE_APPLICATION_CREDENTIALS on the servers, "+
		"run `gcloud auth application-default login` there, or give their hosts a service account", credentialSources)
}

package openstack

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
	"github.com/gophercloud/gophercloud/v2/openstack/utils"

	"github.com/provisionr/provisionr/server/provider"
)

// The microversions of the compute API that are used where the cloud has them (nova/api/openstack/rest_api_version_history).
const (
	wantedMinor = 67 // volume_type of a block device
	tagsMinor   = 52 // tags at creation; filters by tag are older
)

// callTimeout bounds one call. Proxies in front of Nova commonly give up after 60 s.
const callTimeout = 60 * time.Second

// loginBackoff is how long to wait before retrying rejected credentials, because Keystone may lock an account after several failures.
const loginBackoff = 10 * time.Second

// session is a login with the endpoints of the services. It lives as long as the provider; gophercloud renews its token.
// Every method that calls a service belongs to it. It implements driver.InstanceAPI and driver.DiskAPI.
type session struct {
	*Provider
	compute, network, image *gophercloud.ServiceClient
	// volume is nil where the cloud has no block storage.
	volume *gophercloud.ServiceClient
	// endpoint finds further services in the catalogue.
	endpoint gophercloud.EndpointOpts
	// supportsTags reports whether servers can be created with tags and listed by them.
	supportsTags        bool
	supportsVolumeTypes bool
	// project is the id of the login's project, or "" if Keystone omits it. admin is true if the login has the admin role.
	project string
	admin   bool
}

// open returns the session and logs in when there is none yet.
func (p *Provider) open(ctx context.Context) (*session, error) {
	unlock, err := p.locks.Lock(ctx, loginLock)
	if err != nil {
		return nil, err
	}
	defer unlock()
	switch {
	case p.session != nil:
		return p.session, nil
	case p.loginErr != nil && time.Now().Before(p.retryLoginAt):
		return nil, p.loginErr
	}
	s, err := p.login(ctx)
	p.session, p.loginErr = s, nil
	if provider.KindOf(err) == provider.Unauthorized {
		p.loginErr, p.retryLoginAt = err, time.Now().Add(loginBackoff)
	}
	return s, err
}

// Account implements provider.Identified: PROJECT@ENDPOINT. The endpoint is that of the compute API, which differs between regions.
func (p *Provider) Account(ctx context.Context) (string, error) {
	s, err := p.open(ctx)
	if err != nil {
		return "", err
	}
	at, err := url.Parse(s.compute.Endpoint)
	if err != nil {
		return "", provider.Errorf(provider.Invalid, "openstack: the catalogue's compute endpoint is not a URL")
	}
	return s.project + "@" + at.Host + strings.TrimSuffix(at.Path, "/"), nil
}

func (p *Provider) login(ctx context.Context) (*session, error) {
	a, err := p.credentials()
	if err != nil {
		return nil, err
	}
	client, err := openstack.NewClient(a.auth.IdentityEndpoint)
	if err != nil {
		return nil, provider.Errorf(provider.Invalid, "openstack: the auth_url is not a URL: %w", err)
	}
	client.HTTPClient = p.httpClient(a)
	client.UserAgent.Prepend("provisionr")
	if err := openstack.Authenticate(ctx, client, a.auth); err != nil {
		// A 403 of Keystone is a locked account or an expired password.
		if statusCode(err) == http.StatusUnauthorized || statusCode(err) == http.StatusForbidden {
			return nil, a.unusableError("keystone refuses them")
		}
		if statusCode(err) == http.StatusNotFound {
			return nil, provider.Errorf(provider.Invalid, "openstack: no keystone answers at %s", a.auth.IdentityEndpoint)
		}
		return nil, classify(err, "logging in at "+a.auth.IdentityEndpoint)
	}
	s := &session{Provider: p, endpoint: a.endpoint}
	for _, service := range []struct {
		name      string
		client    **gophercloud.ServiceClient
		newClient func(*gophercloud.ProviderClient, gophercloud.EndpointOpts) (*gophercloud.ServiceClient, error)
	}{
		{"compute", &s.compute, openstack.NewComputeV2},
		{"network", &s.network, openstack.NewNetworkV2},
		{"image", &s.image, openstack.NewImageV2},
	} {
		if *service.client, err = service.newClient(client, a.endpoint); err != nil {
			return nil, endpointError(client, service.name, a.endpoint, err)
		}
	}
	if s.volume, err = openstack.NewBlockStorageV3(client, a.endpoint); err != nil {
		if !notInCatalogue(err) {
			return nil, classify(err, "finding the block storage API")
		}
		s.volume = nil
	}
	if result, ok := client.GetAuthResult().(tokens.CreateResult); ok {
		if project, err := result.ExtractProject(); err == nil && project != nil {
			s.project = project.ID
		}
		roles, err := result.ExtractRoles()
		s.admin = err == nil && slices.ContainsFunc(roles, func(r tokens.Role) bool { return r.Name == "admin" })
	}
	if err := s.negotiateMicroversion(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

func (p *Provider) httpClient(a loginOptions) http.Client {
	base := http.RoundTripper(nil)
	if p.http != nil {
		base = p.http.Transport
	}
	if base == nil {
		base = http.DefaultTransport
		if transport, ok := base.(*http.Transport); ok {
			transport = transport.Clone()
			transport.TLSClientConfig = a.tls
			base = transport
		}
	}
	return http.Client{Transport: provider.Limited{Base: base, Limiter: p.limiter}, Timeout: callTimeout}
}

// negotiateMicroversion chooses the compute API's microversion.
func (s *session) negotiateMicroversion(ctx context.Context) error {
	// gophercloud reports a failed request as an API without microversions. Only this hook sees the cause.
	var cause error
	s.compute.RetryFunc = func(_ context.Context, _, _ string, _ *gophercloud.RequestOpts, err error, _ uint) error {
		cause = err
		return err
	}
	supported, err := utils.GetSupportedMicroversions(ctx, s.compute)
	s.compute.RetryFunc = nil
	if err != nil {
		failure := classify(cause, "asking for the versions of the compute API")
		_, unanswered := errors.AsType[net.Error](cause)
		// Fail the login on a transient error. Otherwise the session, which is cached, would never use microversions.
		if unanswered || statusCode(cause) >= http.StatusInternalServerError || provider.KindOf(failure) == provider.RateLimited {
			return failure
		}
		return nil // an API without microversions
	}
	minor := min(supported.MaxMinor, wantedMinor)
	// The cloud supports no microversion that this provider can use, so request none.
	if supported.MaxMajor != 2 || minor < supported.MinMinor {
		return nil
	}
	s.compute.Microversion = "2." + strconv.Itoa(minor)
	s.supportsTags = minor >= tagsMinor
	s.supportsVolumeTypes = minor >= wantedMinor
	return nil
}

func notInCatalogue(err error) bool {
	var endpoint *gophercloud.ErrEndpointNotFound
	var service *gophercloud.ErrServiceNotFound
	return errors.As(err, &endpoint) || errors.As(err, &service) ||
		errors.As(err, new(gophercloud.ErrEndpointNotFound)) || errors.As(err, new(gophercloud.ErrServiceNotFound))
}

// endpointError explains why a service's endpoint was not found. If the catalogue lacks it, the error suggests the regions that exist.
func endpointError(client *gophercloud.ProviderClient, service string, o gophercloud.EndpointOpts, err error) error {
	if !notInCatalogue(err) {
		return classify(err, "finding the "+service+" API")
	}
	var regions []string
	if result, ok := client.GetAuthResult().(tokens.CreateResult); ok {
		if catalogue, err := result.ExtractServiceCatalog(); err == nil {
			for _, entry := range catalogue.Entries {
				for _, endpoint := range entry.Endpoints {
					regions = append(regions, endpoint.RegionID)
				}
			}
		}
	}
	slices.Sort(regions)
	regions = slices.Compact(regions)
	if o.Region != "" && !slices.Contains(regions, o.Region) {
		return provider.Errorf(provider.Invalid, "openstack: there is no region %q%s", o.Region, hint(o.Region, regions))
	}
	return provider.Errorf(provider.Invalid, "openstack: the catalogue has no %s API with interface %s in region %q; its regions are %s",
		service, o.Availability, o.Region, strings.Join(regions, ", "))
}

// hint returns an error suffix with the candidates nearest to name, or else the first few.
func hint(name string, candidates []string) string {
	const most = 5
	if near := provider.Nearest(name, candidates, most); len(near) > 0 {
		return "; nearest: " + strings.Join(near, ", ")
	}
	if len(candidates) == 0 {
		return "; there is none at all"
	}
	all := slices.Compact(slices.Sorted(slices.Values(candidates)))
	return "; choose from " + strings.Join(all[:min(most, len(all))], ", ")
}

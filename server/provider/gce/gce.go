package gce

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// Limits and defaults.
const (
	// userDataLimit is the maximum size of a metadata value, in bytes
	// (https://cloud.google.com/compute/docs/metadata/setting-custom-metadata, size limitations).
	userDataLimit = 256 << 10
	// listPageSize is the maximum page size of list methods (API reference, maxResults).
	listPageSize = 500
	// settleWindow is how long after a launch's deadline the instance may still appear. An accepted insert shows in lists within
	// seconds, and its operation ends within minutes.
	settleWindow = 2 * time.Minute
	// callsPerSecond is the default rate limit for each group of methods. Google allows each group 1,500 calls a minute, or 25 a
	// second, per project and per region (https://cloud.google.com/compute/docs/api-rate-limits, default quotas). The rest is left for
	// other clients.
	callsPerSecond = 20
	// cacheTTL is how long zones, machine types, disk types and images are cached.
	cacheTTL = 10 * time.Minute
	// defaultSweepInterval is the default of Config.Sweep.
	defaultSweepInterval = 5 * time.Minute
)

// Config of a provider.
type Config struct {
	// ClusterID marks this cluster's resources. Required; it must be a valid label value.
	ClusterID string
	// Spec gives the project, region and endpoint. Required.
	Spec *provisionrv1.GceProvider
	// CallsPerSecond bounds all calls together. Default: 20 for each group of methods that has a quota of its own.
	CallsPerSecond float64
	// Limiter overrides CallsPerSecond, for tests. Default: a new limiter.
	Limiter *provider.Limiter
	// HTTP is the client that sends requests, for tests. It need not add credentials. The default uses the host's proxy settings, and
	// the host's root certificates or the endpoint's CA.
	HTTP *http.Client
	// Sweep is how often List searches for orphaned disks, which have no instance. Default: 5m.
	Sweep time.Duration
	// Logger defaults to discarding all output.
	Logger *slog.Logger
}

// Provider manages one cluster's instances in one region of a Compute Engine project. It is safe for concurrent use.
type Provider struct {
	driver.Instances[*compute.Instance]
	provider.DiskKeeper
	provider.Imager

	config  Config
	cluster string
	project string
	region  string
	limiter *provider.Limiter
	log     *slog.Logger

	serviceMu sync.Mutex
	service   *compute.Service // nil until the first call

	cache                provider.Cache
	leftovers            driver.Sweep // caches the search for orphaned disks
	keys                 keyWatch     // which instances block the project's SSH keys
	warned               sync.Map     // fallback warnings already logged
	usedFirewallProjects sync.Map     // projects whose firewall rules were changed
}

var (
	_ provider.Provider       = (*Provider)(nil)
	_ provider.Identified     = (*Provider)(nil)
	_ provider.FirewallGroups = (*Provider)(nil)
	_ provider.Checker        = (*Provider)(nil)
	_ provider.Imager         = (*Provider)(nil)
	_ provider.Maintainer     = (*Provider)(nil)
)

// Kind returns the registration of the provider kind "gce", with its constructor.
func Kind() provider.Kind {
	return provider.Kind{Name: "gce", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		spec := p.GetSpec()
		return New(Config{ClusterID: env.ClusterID, Spec: spec.GetGce(), CallsPerSecond: spec.GetCallsPerSecond(), Logger: env.Logger})
	}}
}

// New returns a provider. It makes no API call and reads no credentials.
func New(c Config) (*Provider, error) {
	switch {
	case c.Spec.GetProject() == "" || c.Spec.GetRegion() == "":
		return nil, provider.Errorf(provider.Invalid, "gce: project and region are required")
	case c.ClusterID == "" || labelValue(c.ClusterID) != c.ClusterID:
		return nil, provider.Errorf(provider.Invalid, "gce: cluster id %q is not a valid label value", c.ClusterID)
	}
	if _, err := endpointOf(c.Spec.GetCompute()); err != nil {
		return nil, err
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Sweep = cmp.Or(c.Sweep, defaultSweepInterval)
	if c.Limiter == nil {
		c.Limiter = newLimiter(c.CallsPerSecond)
	}
	p := &Provider{
		config: c, cluster: c.ClusterID, project: c.Spec.GetProject(), region: c.Spec.GetRegion(),
		limiter: c.Limiter, log: c.Logger.With("provider", "gce", "project", c.Spec.GetProject(), "region", c.Spec.GetRegion()),
	}
	p.Instances = driver.NewInstances(p.open)
	p.DiskKeeper = driver.Disks(p.open)
	p.Imager = &driver.Imager{Open: p.openImages, Cluster: p.cluster, Poll: imagePoll, Cache: &p.cache}
	return p, nil
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{SettleWindow: settleWindow, UserDataLimit: userDataLimit, ListPage: listPageSize, Start: true}
}

// Account implements provider.Identified. It returns "PROJECT/REGION", followed by "@HOST" for an endpoint that is not Google's. The
// result does not depend on the credentials, because every call names the project.
func (p *Provider) Account(context.Context) (string, error) {
	account := p.project + "/" + p.region
	endpoint, err := url.Parse(p.config.Spec.GetCompute().GetUrl())
	if err == nil && endpoint.Host != "" && !strings.HasSuffix(endpoint.Hostname(), ".googleapis.com") {
		account += "@" + endpoint.Host
	}
	return account, nil
}

// Limiter returns the rate limiter of all API calls.
func (p *Provider) Limiter() *provider.Limiter { return p.limiter }

// connected is a Provider with its client. Every method that calls Compute Engine belongs to it. It implements driver.InstanceAPI and
// driver.DiskAPI.
type connected struct {
	*Provider
	api *compute.Service
}

// open creates the client and loads the credentials on first use.
func (p *Provider) open(ctx context.Context) (_ connected, err error) {
	p.serviceMu.Lock()
	defer p.serviceMu.Unlock()
	if p.service == nil {
		if err := ctx.Err(); err != nil {
			return connected{}, provider.Errorf(provider.Unknown, "gce: %w", err)
		}
		p.service, err = p.newService()
	}
	return connected{p, p.service}, err
}

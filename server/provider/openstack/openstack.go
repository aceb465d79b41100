package openstack

import (
	"cmp"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// defaultCallsPerSecond is half of what clouds with rate limits (in api-paste or a proxy) commonly allow.
	defaultCallsPerSecond = 20
	// userDataLimit is the most bytes of user-data: Nova accepts 65535 characters of base64 (API reference, "Create server",
	// user_data).
	userDataLimit = 65535 / 4 * 3
	// listPage is Nova's and Neutron's default maximum page size (max_limit).
	listPage = 1000
	// cacheTTL is how long images, flavors and zones are cached.
	cacheTTL = 5 * time.Minute
	// loginLock is the key in Provider.locks that serializes logins. It is not a valid machine id.
	loginLock = "/login"
)

// Config configures a Provider.
type Config struct {
	// ClusterID marks this cluster's resources. Required: lower-case letters, digits and hyphens.
	ClusterID string
	// Spec selects the cloud. Default: the one that the environment names.
	Spec *provisionrv1.OpenstackProvider
	// CallsPerSecond bounds all calls together. Default: 20.
	CallsPerSecond float64
	// HTTP sends the requests. Default: a client with the cloud's TLS configuration.
	HTTP *http.Client
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// Provider launches the machines of one cluster as servers of one project of an OpenStack cloud. It is safe for concurrent
// use.
type Provider struct {
	driver.Instances[*servers.Server]
	provider.DiskKeeper
	provider.FirewallGroups
	provider.Imager

	cluster string
	spec    *provisionrv1.OpenstackProvider
	http    *http.Client
	log     *slog.Logger
	limiter *provider.Limiter
	getenv  func(string) string

	cache provider.Cache
	// locks has a lock for each machine id, and loginLock.
	locks provider.Locks
	// poll is the first polling interval.
	poll time.Duration
	// scheduleTimeout is how long a launch waits for Nova's scheduler.
	scheduleTimeout time.Duration

	// session is nil until the first login. loginErr caches the error of a rejected login until retryLoginAt. loginLock guards all
	// three.
	session      *session
	loginErr     error
	retryLoginAt time.Time
}

var (
	_ provider.Provider       = (*Provider)(nil)
	_ provider.FirewallGroups = (*Provider)(nil)
	_ provider.Identified     = (*Provider)(nil)
	_ provider.DiskKeeper     = (*Provider)(nil)
	_ provider.Checker        = (*Provider)(nil)
	_ provider.Imager         = (*Provider)(nil)
)

// Kind creates the providers of the kind openstack.
func Kind() provider.Kind {
	return provider.Kind{Name: "openstack", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		spec := p.GetSpec()
		return New(Config{ClusterID: env.ClusterID, Spec: spec.GetOpenstack(), CallsPerSecond: spec.GetCallsPerSecond(), Logger: env.Logger})
	}}
}

// New checks the configuration. It makes no call and reads no credentials: both happen at the first use.
func New(config Config) (*Provider, error) {
	if config.ClusterID == "" {
		return nil, provider.Errorf(provider.Invalid, "openstack: the cluster has no id")
	}
	rate := cmp.Or(config.CallsPerSecond, defaultCallsPerSecond)
	p := &Provider{
		cluster: config.ClusterID, spec: config.Spec, http: config.HTTP, log: cmp.Or(config.Logger, slog.Default()),
		getenv: os.Getenv, poll: minPoll, scheduleTimeout: scheduleTimeout,
		limiter: provider.NewLimiter(provider.Bucket{Size: int(2 * rate), Rate: rate}, nil),
	}
	p.Imager = &driver.Imager{Open: p.openImages, Cluster: p.cluster, Poll: imagePoll, Cache: &p.cache}
	p.FirewallGroups = &driver.Groups[rule]{Open: p.openGroups, Initial: defaultEgressRules}
	p.Instances = driver.NewInstances(p.open)
	p.DiskKeeper = driver.Disks(p.open)
	return p, nil
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{
		// Nova lists an accepted request at once; the window covers requests delayed by a proxy.
		SettleWindow: claimWindow + launchGracePeriod, UserDataLimit: userDataLimit, ManagedAddresses: true, ListPage: listPage, Start: true,
	}
}

// Limiter returns the rate limiter of all API calls.
func (p *Provider) Limiter() *provider.Limiter { return p.limiter }

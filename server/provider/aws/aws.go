package aws

import (
	"cmp"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// userDataLimit in bytes before base64 ("Run commands when you launch an EC2 instance with user data input", EC2 User Guide).
const userDataLimit = 16 << 10

// Cache lifetimes. Data that decides launches and deletions, such as a pool's groups, is never cached.
const (
	catalogTTL = time.Hour        // types, offerings and regions
	imageTTL   = 5 * time.Minute  // images, key pairs and placement groups
	networkTTL = 30 * time.Second // a subnet's free addresses change with each launch
)

// Config of a Provider.
type Config struct {
	// ClusterID is the tag value that marks this cluster's resources. Required.
	ClusterID string
	// Spec gives the region, endpoints and source of credentials. Required, with a region.
	Spec *provisionrv1.AwsProvider
	// CallsPerSecond limits the rate of all calls together. By default, only EC2's published token buckets apply, one for each action.
	CallsPerSecond float64
	// Limiter overrides CallsPerSecond and those buckets, for tests. Default: a new limiter.
	Limiter *provider.Limiter
	// HTTP sends the requests; if set, the endpoints' certificate authorities are ignored. Default: the SDK's client.
	HTTP *http.Client
	// SettleWindow is how long after a launch's deadline the instance may still appear. Default: 2m.
	SettleWindow time.Duration
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// Provider launches instances for one cluster. It is safe for concurrent use.
type Provider struct {
	driver.Instances[types.Instance]
	provider.DiskKeeper
	provider.FirewallGroups
	provider.Imager

	config          Config
	log             *slog.Logger
	limiter         *provider.Limiter
	http            map[service]httpClient
	cache           provider.Cache
	recent          recentLaunches
	notices         noticeCache
	throttleBackoff backoff
	warned          sync.Map // fallback warnings already logged

	mu      sync.Mutex
	clients *connected
}

var (
	_ provider.Provider       = (*Provider)(nil)
	_ provider.FirewallGroups = (*Provider)(nil)
	_ provider.Identified     = (*Provider)(nil)
	_ provider.Checker        = (*Provider)(nil)
	_ provider.Imager         = (*Provider)(nil)
	_ provider.DiskKeeper     = (*Provider)(nil)
)

// Kind returns the registration of the provider kind "aws", with its constructor.
func Kind() provider.Kind {
	return provider.Kind{Name: "aws", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		spec := p.GetSpec()
		return New(Config{ClusterID: env.ClusterID, Spec: spec.GetAws(), CallsPerSecond: spec.GetCallsPerSecond(), Logger: env.Logger})
	}}
}

// New validates the configuration and returns a Provider. It makes no API call and reads no credentials, so missing credentials are
// reported by the first call.
func New(config Config) (*Provider, error) {
	switch {
	case config.ClusterID == "":
		return nil, provider.Errorf(provider.Invalid, "cannot use provider aws: no cluster id")
	case config.Spec.GetRegion() == "":
		return nil, provider.Errorf(provider.Invalid, "cannot use provider aws: no region")
	}
	config.SettleWindow = cmp.Or(config.SettleWindow, 2*time.Minute)
	config.Logger = cmp.Or(config.Logger, slog.Default())
	p := &Provider{
		config: config, limiter: config.Limiter,
		log: config.Logger.With("provider", "aws", "region", config.Spec.GetRegion()),
	}
	p.Instances = driver.NewInstances(p.api)
	p.DiskKeeper = driver.Disks(p.api)
	p.Cascades = true // EC2 deletes an instance's resources with it
	p.Imager = &driver.Imager{Open: p.openImages, Cluster: config.ClusterID, Poll: imagePoll, Cache: &p.cache}
	p.FirewallGroups = &driver.Groups[rule]{Open: p.openGroups, Limits: checkRuleCount, Serial: true, Log: p.log}
	if p.limiter == nil {
		p.limiter = newLimiter(config.CallsPerSecond)
	}
	var err error
	if p.http, err = httpClients(config); err != nil {
		return nil, err
	}
	return p, nil
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{SettleWindow: p.config.SettleWindow, UserDataLimit: userDataLimit, ListPage: pageSize, Start: true}
}

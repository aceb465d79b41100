package vsphere

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// defaultCallsPerSecond is our own choice: vCenter publishes no rate for this API.
	defaultCallsPerSecond = 20
	// userDataLimit is the most bytes of user-data. They become 64 KiB of base64, well within the 1 MB limit of a VM's configuration
	// file (vmware/govmomi#2158).
	userDataLimit = 48 << 10
	// settleWindow is how long a VM may still appear after a launch has timed out. It only has to cover a request that a proxy delays,
	// because a clone is visible in its folder as soon as it starts.
	settleWindow = 2 * time.Minute
)

// Config configures a Provider.
type Config struct {
	// ClusterID marks this cluster's resources. Required.
	ClusterID string
	// Spec selects the vCenter, datacenter, folder, datastore and resource pool. Required.
	Spec *provisionrv1.VsphereProvider
	// CallsPerSecond bounds all calls together. Default: 20.
	CallsPerSecond float64
	// Transport sends the requests. Default: one that trusts vcenter.ca.
	Transport http.RoundTripper
	// Getenv reads the credentials. Default: os.Getenv.
	Getenv func(string) string
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// Provider launches the machines of one cluster in one folder of a vCenter. It is safe for concurrent use.
type Provider struct {
	driver.Instances[*machine]
	provider.DiskKeeper

	cluster    string
	spec       *provisionrv1.VsphereProvider
	limiter    *provider.Limiter
	api        *connection
	cache      provider.Cache
	terminated recentTerminations
	log        *slog.Logger
}

var (
	_ provider.Provider   = (*Provider)(nil)
	_ provider.Identified = (*Provider)(nil)
	_ provider.DiskKeeper = (*Provider)(nil)
	_ provider.Checker    = (*Provider)(nil)
)

// Kind creates the providers of the kind vsphere.
func Kind() provider.Kind {
	return provider.Kind{Name: "vsphere", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		spec := p.GetSpec()
		return New(Config{ClusterID: env.ClusterID, Spec: spec.GetVsphere(), CallsPerSecond: spec.GetCallsPerSecond(), Logger: env.Logger})
	}}
}

// New checks the configuration. It makes no call and reads no credentials.
func New(config Config) (*Provider, error) {
	if config.ClusterID == "" {
		return nil, invalid("the cluster has no id")
	}
	u, err := url.Parse(config.Spec.GetVcenter().GetUrl())
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		return nil, invalid("vcenter.url must be like https://vcenter.example.com: with TLS, because it gets a password, and no user")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/sdk"
	}
	if config.Transport == nil {
		if config.Transport, err = provider.Transport(config.Spec.GetVcenter()); err != nil {
			return nil, invalid("vcenter: %w", err)
		}
	}
	if config.Getenv == nil {
		config.Getenv = os.Getenv
	}
	rate := cmp.Or(config.CallsPerSecond, defaultCallsPerSecond)
	limiter := provider.NewLimiter(provider.Bucket{Size: int(2 * rate), Rate: rate}, nil)
	api := &connection{
		url: u, transport: provider.Limited{Base: config.Transport, Limiter: limiter}, getenv: config.Getenv, idleTimeout: idleTimeout,
	}
	if name := config.Spec.GetCredentials(); name != "" {
		api.envSuffix = "_" + name
	}
	p := &Provider{cluster: config.ClusterID, spec: config.Spec, limiter: limiter, api: api, log: cmp.Or(config.Logger, slog.Default())}
	p.Instances = driver.NewInstances(driver.Opened(vmAPI{p}))
	p.DiskKeeper = driver.Disks(driver.Opened(diskAPI{p}))
	return p, nil
}

// Run waits until ctx ends, which is when the server drops the provider, and logs out.
func (p *Provider) Run(ctx context.Context) error {
	<-ctx.Done()
	p.api.logout()
	return nil
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{SettleWindow: settleWindow, UserDataLimit: userDataLimit, ManagedAddresses: true, ListPage: listPage, Start: true}
}

// Account implements provider.Identified: the vCenter's instance UUID and the folder's ID.
func (p *Provider) Account(ctx context.Context) (string, error) {
	s, err := p.cachedInventory(ctx)
	if err != nil {
		return "", err
	}
	return s.services.About.InstanceUuid + "/" + s.folder.Value, nil
}

// Limiter returns the rate limiter of all API calls.
func (p *Provider) Limiter() *provider.Limiter { return p.limiter }

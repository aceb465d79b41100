package hetzner

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// userDataLimit is the API's limit of 32 KiB ("Create a Server"), minus room for [firstBootScript].
	userDataLimit = 30 << 10
	// settleWindow is the longest that a create request is assumed to be delayed in transit. Lists are always up to date.
	settleWindow = 2 * time.Minute
	// tokenVariable is the environment variable with the API token. Hetzner's own tools read it too.
	tokenVariable = "HCLOUD_TOKEN"
)

// Config configures a Provider.
type Config struct {
	// ClusterID marks this cluster's resources. Required; it must be a valid label value.
	ClusterID string
	// Spec gives the network zone, the token's variable and the endpoint. Required.
	Spec *provisionrv1.HetznerProvider
	// CallsPerSecond limits the rate of all calls together. If that rate is below the hourly budget, it lowers the budget too. Default:
	// only the hourly budget applies.
	CallsPerSecond float64
	// HTTP reaches the API, for tests. Default: the host's proxy and roots, or the endpoint's CA.
	HTTP http.RoundTripper
	// Getenv reads the token's variable. Default: os.Getenv.
	Getenv func(string) string
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// Provider manages machines in one network zone of a Hetzner Cloud project. All methods may be called concurrently.
type Provider struct {
	driver.Instances[schema.Server]
	provider.DiskKeeper
	provider.Imager

	config          Config
	cluster, region string
	client          *hcloud.Client
	budget          *budget

	actions   actionTracker
	leftovers driver.Sweep
	cache     provider.Cache
	// firewallEdits counts the calls of EnsureFirewall and DeleteFirewall. Each call invalidates the cached firewalls, so that Resolve
	// never misses a pool's new firewall.
	firewallEdits atomic.Uint64
}

var (
	_ provider.Provider       = (*Provider)(nil)
	_ provider.Identified     = (*Provider)(nil)
	_ provider.FirewallGroups = (*Provider)(nil)
	_ provider.DiskKeeper     = (*Provider)(nil)
	_ provider.Checker        = (*Provider)(nil)
	_ provider.Imager         = (*Provider)(nil)
)

// Kind creates the providers of the kind hetzner.
func Kind() provider.Kind {
	return provider.Kind{Name: "hetzner", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		spec := p.GetSpec()
		return New(Config{ClusterID: env.ClusterID, Spec: spec.GetHetzner(), CallsPerSecond: spec.GetCallsPerSecond(), Logger: env.Logger})
	}}
}

// New returns a provider. It makes no API call and reads no credentials.
func New(c Config) (*Provider, error) {
	region := c.Spec.GetRegion()
	validLabel := func(value string) bool { return value != "" && sanitizeLabel(value) == value }
	if !validLabel(c.ClusterID) || !validLabel(region) {
		return nil, invalid("cluster id %q and region %q must be valid label values", c.ClusterID, region)
	}
	if c.Getenv == nil {
		c.Getenv = os.Getenv
	}
	if c.HTTP == nil {
		transport, err := provider.Transport(c.Spec.GetApi())
		if err != nil {
			return nil, invalid("%w", err)
		}
		c.HTTP = transport
	}
	p := &Provider{config: c, cluster: c.ClusterID, region: region, budget: newBudget(c.CallsPerSecond)}
	p.Instances = driver.NewInstances(driver.Opened(serverAPI{p}))
	p.DiskKeeper = driver.Disks(driver.Opened(volumeAPI{p}))
	p.Imager = &driver.Imager{Open: p.openImages, Cluster: p.cluster, Poll: imagePoll, Cache: &p.cache}
	p.client = hcloud.NewClient(
		hcloud.WithEndpoint(cmp.Or(c.Spec.GetApi().GetUrl(), hcloud.Endpoint)),
		hcloud.WithHTTPClient(&http.Client{Transport: provider.Limited{Base: c.HTTP, Limiter: p.budget.limiter, Class: p.budget.class}}),
		hcloud.WithRetryOpts(hcloud.RetryOpts{MaxRetries: 0}),
		hcloud.WithApplication("provisionr", ""),
	)
	return p, nil
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{
		SettleWindow: settleWindow, UserDataLimit: userDataLimit, ListPage: pageSize, CallsPerHour: p.budget.perHour, Start: true,
	}
}

// Account implements provider.Identified. It returns token-HASH/REGION, followed by @HOST for a custom endpoint. It uses a hash of the
// token because the API does not reveal a token's project. A new token is therefore accepted as the same account only once its listing
// shows the cluster's machines.
func (p *Provider) Account(context.Context) (string, error) {
	token, err := p.token()
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256([]byte(token))
	account := fmt.Sprintf("token-%x/%s", sum[:6], p.region)
	if at, err := url.Parse(p.config.Spec.GetApi().GetUrl()); err == nil && at.Host != "" && at.Host != "api.hetzner.cloud" {
		account += "@" + at.Host
	}
	return account, nil
}

// Limiter returns the rate limiter of all API calls.
func (p *Provider) Limiter() *provider.Limiter { return p.budget.limiter }

// tokenVariableName returns the name of the environment variable with the token.
func (p *Provider) tokenVariableName() string {
	return strings.TrimSuffix(tokenVariable+"_"+p.config.Spec.GetCredentials(), "_")
}

func (p *Provider) token() (string, error) {
	token := strings.TrimSpace(p.config.Getenv(p.tokenVariableName()))
	if token == "" {
		return "", provider.Errorf(provider.Unauthorized, "hetzner: there is no API token: %s", p.tokenRemedy())
	}
	return token, nil
}

func (p *Provider) tokenRemedy() string {
	return "start every server with the project's Read & Write token in " + p.tokenVariableName()
}

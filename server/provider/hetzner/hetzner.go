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
	// userDataLimit is the 32 KiB of the reference ("Create a Server") without the room for [firstBoot].
	userDataLimit = 30 << 10
	// settleWindow bounds the delay of a create on its way. Lists themselves do not lag.
	settleWindow = 2 * time.Minute
	// tokenVariable is the one that Hetzner's own tools read.
	tokenVariable = "HCLOUD_TOKEN"
)

// Config of a provider.
type Config struct {
	// ClusterID marks this cluster's resources. Required; it must be a valid label value.
	ClusterID string
	// Spec gives the network zone, the token's variable and the endpoint. Required.
	Spec *provisionrv1.HetznerProvider
	// CallsPerSecond bounds all calls together, and lowers the hourly budget if it is below that. Default: only the budget does.
	CallsPerSecond float64
	// HTTP reaches the API, for tests. Default: the host's proxy and roots, or the endpoint's CA.
	HTTP http.RoundTripper
	// Getenv reads the token's variable. Default: os.Getenv.
	Getenv func(string) string
	// Logger defaults to slog.Default.
	Logger *slog.Logger
}

// Provider is a network zone of a project. All methods may be called concurrently.
type Provider struct {
	driver.Instances[schema.Server]
	provider.DiskKeeper
	provider.Imager

	config          Config
	cluster, region string
	client          *hcloud.Client
	budget          *budget

	actions   actions
	leftovers driver.Sweep
	cache     provider.Cache
	// firewallEdits counts the calls that ensure or delete a firewall. Each outdates the cached ones, so that no offer lacks its pool's.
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
	if c.ClusterID == "" || region == "" || label(c.ClusterID) != c.ClusterID || label(region) != region {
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
	p.Instances, p.DiskKeeper = driver.NewInstances(driver.Opened(serverAPI{p})), driver.Disks(driver.Opened(volumeAPI{p}))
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

// Account implements provider.Identified: token-HASH/REGION, and @HOST for another endpoint. The API does not name a token's project,
// so a new token counts as the same account only once it lists the machines.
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

// variable returns the name of the environment variable with the token.
func (p *Provider) variable() string {
	return strings.TrimSuffix(tokenVariable+"_"+p.config.Spec.GetCredentials(), "_")
}

func (p *Provider) token() (string, error) {
	token := strings.TrimSpace(p.config.Getenv(p.variable()))
	if token == "" {
		return "", provider.Errorf(provider.Unauthorized, "hetzner: there is no API token: %s", p.tokenRemedy())
	}
	return token, nil
}

func (p *Provider) tokenRemedy() string {
	return "start every server with the project's Read & Write token in " + p.variable()
}

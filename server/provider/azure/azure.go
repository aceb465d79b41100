package azure

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/arm"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/cloud"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	publicEndpoint = "https://management.azure.com"
	// userDataLimit is the maximum size of OSProfile.customData in bytes, according to the API reference.
	userDataLimit = 65535
	// listPage estimates how many machines are listed per API call. The estimate is low, because Azure documents no page sizes and List
	// reads three lists.
	listPage = 50
	// settleWindow is the longest time that a request is assumed to need to take effect and become visible in lists.
	settleWindow = 2 * time.Minute
	// cacheTTL is how long sizes and images are cached.
	cacheTTL = 10 * time.Minute
)

// Config configures a Provider.
type Config struct {
	// ClusterID marks this cluster's resources. Required.
	ClusterID string
	// Spec gives the subscription, resource group, region and endpoint. Required.
	Spec *provisionrv1.AzureProvider
	// CallsPerSecond bounds all calls together. Default: only Azure's documented limits apply.
	CallsPerSecond float64
	// Transport reaches the API, for tests. Default: the host's proxy and roots, or the endpoint's CA.
	Transport http.RoundTripper
	// Credential is for tests. Default: the SDK's chain, unless the spec says unauthenticated.
	Credential azcore.TokenCredential
}

// Provider manages machines in one Azure resource group and region. All methods may be called concurrently.
type Provider struct {
	driver.Instances[*armcompute.VirtualMachine]
	provider.DiskKeeper
	provider.Imager

	cluster, subscription, resourceGroup, region string
	endpoint                                     *url.URL

	limiter *provider.Limiter
	// http sends no credentials.
	http  *http.Client
	cache provider.Cache
	// securityGroupLocks serializes changes to each pool's network security group.
	securityGroupLocks provider.Locks

	arm            *arm.Client
	vms            *armcompute.VirtualMachinesClient
	disks          *armcompute.DisksClient
	images         *armcompute.ImagesClient
	skus           *armcompute.ResourceSKUsClient
	usage          *armcompute.UsageClient
	interfaces     *armnetwork.InterfacesClient
	addresses      *armnetwork.PublicIPAddressesClient
	securityGroups *armnetwork.SecurityGroupsClient
	appGroups      *armnetwork.ApplicationSecurityGroupsClient
	networks       *armnetwork.VirtualNetworksClient
	backendPools   *armnetwork.LoadBalancerBackendAddressPoolsClient
	balancingRules *armnetwork.LoadBalancerLoadBalancingRulesClient
}

var (
	_ provider.Provider       = (*Provider)(nil)
	_ provider.Identified     = (*Provider)(nil)
	_ provider.DiskKeeper     = (*Provider)(nil)
	_ provider.FirewallGroups = (*Provider)(nil)
	_ provider.Checker        = (*Provider)(nil)
	_ provider.Imager         = (*Provider)(nil)
)

// Kind creates the providers of the kind azure.
func Kind() provider.Kind {
	return provider.Kind{Name: "azure", New: func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		return New(Config{ClusterID: env.ClusterID, Spec: p.GetSpec().GetAzure(), CallsPerSecond: p.GetSpec().GetCallsPerSecond()})
	}}
}

// New returns a provider. It makes no API call and reads no credentials.
func New(c Config) (*Provider, error) {
	p := &Provider{
		cluster: c.ClusterID, subscription: c.Spec.GetSubscription(), resourceGroup: c.Spec.GetResourceGroup(), region: c.Spec.GetRegion(),
		limiter: newLimiter(c.CallsPerSecond),
	}
	if p.cluster == "" || p.subscription == "" || p.resourceGroup == "" || p.region == "" {
		return nil, invalid("subscription, resourceGroup and region are required")
	}
	p.Instances = driver.NewInstances(driver.Opened(vmAPI{p}))
	p.DiskKeeper = driver.Disks(driver.Opened(diskAPI{p}))
	p.Imager = &driver.Imager{Open: p.openImages, Cluster: p.cluster, Poll: imagePoll, Cache: &p.cache}
	var err error
	p.endpoint, err = url.Parse(strings.TrimRight(cmp.Or(c.Spec.GetManagement().GetUrl(), publicEndpoint), "/"))
	switch {
	case err != nil || p.endpoint.Host == "" || p.endpoint.User != nil:
		return nil, invalid("management.url must be like %s", publicEndpoint)
	case p.endpoint.Scheme != "https" && !c.Spec.GetUnauthenticated():
		return nil, invalid("credentials are sent only over TLS: use https in management.url, or set unauthenticated")
	}
	if c.Transport == nil {
		if c.Transport, err = provider.Transport(c.Spec.GetManagement()); err != nil {
			return nil, invalid("%w", err)
		}
	}
	p.http = &http.Client{
		Transport:     &perVMLimiter{next: provider.Limited{Base: c.Transport, Limiter: p.limiter, Class: classOf}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	var credential azcore.TokenCredential
	if !c.Spec.GetUnauthenticated() {
		credential = newCredential(c.Credential, p.endpoint.Hostname())
	}
	if err := p.createClients(credential); err != nil {
		return nil, invalid("cannot set up the SDK: %w", err)
	}
	return p, nil
}

// createClients creates the SDK's clients.
func (p *Provider) createClients(credential azcore.TokenCredential) error {
	// The token's audience is the configured endpoint, so that a manifest cannot have a token that is valid for Azure sent to another
	// host.
	service := cloud.ServiceConfiguration{Endpoint: p.endpoint.String(), Audience: p.endpoint.Scheme + "://" + p.endpoint.Host}
	options := &arm.ClientOptions{DisableRPRegistration: true, ClientOptions: policy.ClientOptions{
		Cloud:     cloud.Configuration{Services: map[cloud.ServiceName]cloud.ServiceConfiguration{cloud.ResourceManager: service}},
		Retry:     policy.RetryOptions{MaxRetries: -1},
		Transport: p.http,
	}}
	var errs [13]error
	p.arm, errs[0] = arm.NewClient("provisionr", "v1.0.0", credential, options)
	p.vms, errs[1] = armcompute.NewVirtualMachinesClient(p.subscription, credential, options)
	p.disks, errs[2] = armcompute.NewDisksClient(p.subscription, credential, options)
	p.skus, errs[3] = armcompute.NewResourceSKUsClient(p.subscription, credential, options)
	p.usage, errs[4] = armcompute.NewUsageClient(p.subscription, credential, options)
	p.interfaces, errs[5] = armnetwork.NewInterfacesClient(p.subscription, credential, options)
	p.addresses, errs[6] = armnetwork.NewPublicIPAddressesClient(p.subscription, credential, options)
	p.securityGroups, errs[7] = armnetwork.NewSecurityGroupsClient(p.subscription, credential, options)
	p.appGroups, errs[8] = armnetwork.NewApplicationSecurityGroupsClient(p.subscription, credential, options)
	p.networks, errs[9] = armnetwork.NewVirtualNetworksClient(p.subscription, credential, options)
	p.images, errs[10] = armcompute.NewImagesClient(p.subscription, credential, options)
	p.backendPools, errs[11] = armnetwork.NewLoadBalancerBackendAddressPoolsClient(p.subscription, credential, options)
	p.balancingRules, errs[12] = armnetwork.NewLoadBalancerLoadBalancingRulesClient(p.subscription, credential, options)
	return errors.Join(errs[:]...)
}

// Capabilities implements provider.Provider.
func (p *Provider) Capabilities() provider.Capabilities {
	return provider.Capabilities{SettleWindow: settleWindow, UserDataLimit: userDataLimit, ListPage: listPage, Start: true}
}

// Account implements provider.Identified. It returns SUBSCRIPTION/GROUP/REGION, followed by @HOST outside the public cloud. The result
// does not depend on the credentials, because every request names the subscription.
func (p *Provider) Account(context.Context) (string, error) {
	account := p.subscription + "/" + p.resourceGroup + "/" + p.region
	if !strings.EqualFold(p.endpoint.String(), publicEndpoint) {
		account += "@" + p.endpoint.Host
	}
	return strings.ToLower(account), nil
}

// Limiter returns the rate limiter of all API calls.
func (p *Provider) Limiter() *provider.Limiter { return p.limiter }

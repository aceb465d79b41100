package aws

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/memnet"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// fakeEC2 is a fake EC2 server for tests, with fault injection.
type fakeEC2 struct {
	*ec2test.Server
	url string
	// http sends requests for any host name to the server, so that the provider treats it as AWS.
	http *http.Client

	mu                 sync.Mutex
	dropResponse       map[string]bool // actions whose next call is executed but gets no response
	callsBeforeFailure int             // how many calls succeed before the failures begin
	callsToFail        int             // how many calls fail with an internal error
	onCall             func()          // if set, called for every request
}

// startFakeEC2 starts a fake EC2 on a loopback HTTP port. It puts credentials in the environment that have only the basic IAM policy
// from the manual.
func startFakeEC2(t *testing.T, c ec2test.Config) *fakeEC2 {
	t.Helper()
	fake := newFakeEC2(t, c)
	listener := httptest.NewServer(fake.Server)
	t.Cleanup(listener.Close)
	fake.url = listener.URL
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, listener.Listener.Addr().String())
	}
	transport := &http.Transport{DialContext: dial, DialTLSContext: dial, MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	fake.http = &http.Client{Transport: transport}
	return fake
}

// startInMemoryEC2 is startFakeEC2 for a synctest bubble: connections are in memory.
func startInMemoryEC2(t *testing.T, c ec2test.Config) *fakeEC2 {
	t.Helper()
	fake := newFakeEC2(t, c)
	network := memnet.Serve(fake.Server)
	t.Cleanup(func() {
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	fake.url, fake.http = "https://ec2.test", network.Client()
	return fake
}

func newFakeEC2(t *testing.T, c ec2test.Config) *fakeEC2 {
	t.Helper()
	fake := &fakeEC2{Server: ec2test.Start(t, c), dropResponse: map[string]bool{}}
	fake.Setenv(t)
	fake.Enforce(ec2test.Documented(t))
	fake.Inject(fake.fault)
	return fake
}

func (c *fakeEC2) fault(call ec2test.Call) ec2test.Fault {
	c.mu.Lock()
	watch := c.onCall
	var fault ec2test.Fault
	switch {
	case c.dropResponse[call.Action]:
		delete(c.dropResponse, call.Action)
		fault.After = ec2test.Dropped()
	case c.callsBeforeFailure > 0 && c.callsToFail != 0:
		c.callsBeforeFailure--
	case c.callsToFail != 0:
		c.callsToFail--
		fault.Before = ec2test.Internal()
	}
	c.mu.Unlock()
	if watch != nil {
		watch()
	}
	return fault
}

// provider returns a new provider for a cluster. It treats the fake as AWS and has no rate limit. If change is not nil, it can modify
// that configuration.
func (c *fakeEC2) provider(t *testing.T, cluster string, change func(*Config)) *Provider {
	t.Helper()
	config := Config{
		ClusterID: cluster, HTTP: c.http, Limiter: provider.NewLimiter(provider.Bucket{}, nil), SettleWindow: time.Second,
		Logger: slog.New(slog.DiscardHandler),
		Spec:   &provisionrv1.AwsProvider{Region: c.Config().Region},
	}
	if change != nil {
		change(&config)
	}
	p, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// client returns an SDK client with which tests can change resources without the provider's knowledge.
func (c *fakeEC2) client(t *testing.T) *ec2.Client {
	t.Helper()
	api, err := c.provider(t, "none", nil).api(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return api.ec2
}

// instancesOf returns all instances that were ever made for a machine.
func (c *fakeEC2) instancesOf(machineID string) []ec2test.Instance {
	var all []ec2test.Instance
	for _, i := range c.Instances() {
		if i.Tags[provider.TagMachine] == machineID {
			all = append(all, i)
		}
	}
	return all
}

// group returns a pool's group, nil if there is none.
func (c *fakeEC2) group(cluster, pool string) *ec2test.Group {
	for _, g := range c.Groups() {
		if g.Tags[provider.TagCluster] == cluster && g.Tags[provider.TagPool] == pool {
			return &g
		}
	}
	return nil
}

// requestFor creates the security group of pool zk, resolves the pool's requirements (the wish), and returns a launch request for the
// first choice.
func requestFor(t *testing.T, p *Provider, machineID string, wish *provisionrv1.Wish) provider.LaunchRequest {
	t.Helper()
	wish.ClusterId, wish.Pool = p.config.ClusterID, "zk"
	if wish.Os == nil {
		wish.Os = &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}
	}
	if err := p.EnsureFirewall(t.Context(), provider.Firewall{ClusterID: p.config.ClusterID, Pool: "zk", Network: wish.GetNetwork()}); err != nil {
		t.Fatal(err)
	}
	offer, err := p.Resolve(t.Context(), wish)
	if err != nil {
		t.Fatal(err)
	}
	return provider.LaunchRequest{UserData: []byte("#cloud-config\n{}\n"), Request: &provisionrv1.LaunchRequest{
		MachineId: machineID, ClusterId: p.config.ClusterID, Attempt: 1, Pool: "zk", Slot: "zk-1", Os: wish.GetOs(), Hardware: wish.GetHardware(),
		Image: wish.GetImage(), Placement: wish.GetPlacement(), Spot: wish.GetSpot(), Choice: offer.GetChoices()[0],
	}}
}

func listByMachine(t *testing.T, p *Provider) map[string]provider.Instance {
	t.Helper()
	all := map[string]provider.Instance{}
	for i, err := range p.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		all[i.MachineID] = i
	}
	return all
}

func pointer(s string) *string { return awssdk.String(s) }

// connect returns a provider with its clients.
func connect(t *testing.T, p *Provider) *connected {
	t.Helper()
	api, err := p.api(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return api
}

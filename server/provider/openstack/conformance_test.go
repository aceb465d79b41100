//go:build openstack

package openstack

//test:run script

import (
	"net/http"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// noCinder is the reason for skipping the suite's kept-disk cases. TestKeptDisks runs them against a fake.
const noCinder = "the control plane has no Cinder"

// noGuest is the reason for skipping the suite's image cases. TestImages runs them against a fake.
const noGuest = "no guest runs that could power off, and its snapshot would have no data"

// testRate is a rate limit in calls per second that is high enough not to slow the tests.
const testRate = 500

// labNetwork is the network of the test installation. Neutron allocates .240 to .250; the suite assigns addresses from the start of the
// range.
var labNetwork = &provisionrv1.Network{
	Metadata: &provisionrv1.Metadata{Name: "lab", Generation: 1},
	Spec:     &provisionrv1.NetworkSpec{Id: "provisionr-net", Subnets: []string{"provisionr-subnet"}, Cidr: "10.55.4.0/22", Managed: true},
}

func (l *lab) provider(t *testing.T, cluster, cloud string, transport http.RoundTripper) *Provider {
	t.Helper()
	p := must[*Provider](t)(New(Config{
		ClusterID: cluster, Spec: &provisionrv1.OpenstackProvider{Cloud: cloud}, CallsPerSecond: testRate, HTTP: &http.Client{Transport: transport},
	}))
	// The tests expect Launch itself to report a lack of capacity, so it must outwait a scheduler that shares a busy host with them.
	p.scheduleTimeout = time.Minute
	return p
}

// TestConformance runs the provider conformance suite against a real OpenStack control plane.
func TestConformance(t *testing.T) {
	l := newLab(t)
	w := &faultyTransport{}
	c := providertest.Config{
		Name:    "openstack",
		New:     func(t *testing.T, cluster string) provider.Provider { return l.provider(t, cluster, "provisionr", w) },
		Network: labNetwork,
		Many:    60, // in pages of 25
		Timeout: 2 * time.Minute,
		Typos: []providertest.Typo{
			{Name: "image", Change: func(w *provisionrv1.Wish) {
				w.Image = &provisionrv1.Image{Name: "debian-12-genric"}
			}, Nearest: "debian-12-generic"},
			{Name: "zone", Change: func(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{Zones: []string{"novo"}} }, Nearest: "nova"},
			{Name: "network", Change: func(w *provisionrv1.Wish) { w.Network.Spec.Id = "provisioner-net" }, Nearest: "provisionr-net"},
			{Name: "public network", Change: func(w *provisionrv1.Wish) {
				w.Placement = &provisionrv1.Placement{PublicAddress: true, PublicNetwork: "publc"}
			}, Nearest: "public"},
		},
		Cloud: providertest.Controls{
			Capacity: l.capacityLimiter(), Quota: l.limitQuota, Fill: l.createServers, Duplicate: l.createServer,
			Leftover: l.createLeftoverPort, Sent: l.launchedChoice,
			Rules: l.rules, AddRule: l.addRule,
			Limited: func(p provider.Provider) uint64 { return p.(*Provider).limiter.Calls() },
			NoCredentials: func(t *testing.T, cluster string) provider.Provider {
				p := l.provider(t, cluster, "", w)
				p.getenv = func(string) string { return "" }
				return p
			},
			WrongCredentials: func(t *testing.T, cluster string) provider.Provider {
				p := l.provider(t, cluster, "", w)
				p.getenv = func(name string) string {
					return map[string]string{
						"OS_AUTH_URL": "http://127.0.0.1:5000/v3", "OS_USERNAME": "tester", "OS_PASSWORD": "not-the-password",
						"OS_PROJECT_NAME": "provisionr", "OS_USER_DOMAIN_NAME": "Default", "OS_PROJECT_DOMAIN_NAME": "Default",
					}[name]
				}
				return p
			},
			Secrets: []string{"tester-password", "not-the-password", "tester-secret"},
		},
		Without: map[providertest.Case]string{
			providertest.KeptDisk: noCinder, providertest.HeldDisk: noCinder, providertest.KeptDiskFaults: noCinder,
			providertest.DiskSets: noCinder, providertest.GrownDisk: noCinder, providertest.DiskZone: noCinder,
			providertest.ImageLife: noGuest, providertest.ImageIsolation: noGuest, providertest.ImageFaults: noGuest,
			providertest.ResolveSpot: "OpenStack has no spot capacity: the wish is refused, or falls back to on-demand where it may",
		},
	}
	w.addControls(&c.Cloud)
	providertest.Run(t, c)
}

package hetzner

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	"github.com/provisionr/provisionr/e2e/support/hetznertest"
	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

type project = hetznertest.Project

// fakeCloud is an in-memory Hetzner project for use in a synctest bubble. Requests pass through gate, which injects faults.
type fakeCloud struct {
	*hetznertest.Server
	gate    *providertest.Gate
	network *memnet.Network
}

func newFakeCloud(t *testing.T) *fakeCloud {
	c := &fakeCloud{Server: hetznertest.New(hetznertest.Config{Boot: 15 * time.Second})}
	c.gate = &providertest.Gate{Next: c.Server, Throttled: hetznertest.Throttled, Op: func(r *http.Request) providertest.Op {
		switch call := r.Method + " " + r.URL.Path; {
		case call == "POST /v1/servers":
			return providertest.LaunchOp
		case strings.HasPrefix(call, "DELETE /v1/servers/"):
			return providertest.TerminateOp
		case strings.HasPrefix(call, "POST /v1/firewalls"):
			return providertest.FirewallOp
		case strings.HasSuffix(call, "/create_image"):
			return providertest.CaptureOp
		case strings.HasPrefix(call, "DELETE /v1/images/"):
			return providertest.DeleteImageOp
		}
		return ""
	}}
	c.network = memnet.Serve(c.gate)
	t.Cleanup(func() {
		if err := c.network.Close(); err != nil {
			t.Error(err)
		}
		c.Do(func(p *project) {
			leakedIPs := len(p.Servers) == 0 && p.PrimaryIPs > 0
			if len(p.Violations) > 0 || leakedIPs {
				t.Errorf("got %d primary IPs and the API violations %q, want no leaked IPs and no violations", p.PrimaryIPs, p.Violations)
			}
		})
	})
	return c
}

func (c *fakeCloud) open(t *testing.T, cluster, token string, changes ...func(*Config)) *Provider {
	config := Config{
		ClusterID: cluster, HTTP: providertest.InOrder(c.network.Client().Transport), Getenv: func(string) string { return token },
		Spec: &provisionrv1.HetznerProvider{Region: hetznertest.Region, Api: &provisionrv1.Endpoint{Url: "http://hetzner.test/v1"}},
	}
	for _, change := range changes {
		change(&config)
	}
	p, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func machineLabels(cluster, machine string) labels {
	return labels{provider.TagCluster: cluster, tagRegion: hetznertest.Region, provider.TagMachine: machine}
}

// addServers adds n running servers, and returns their machine IDs.
func (c *fakeCloud) addServers(cluster string, n int) (machines []string) {
	c.Do(func(p *project) {
		for range n {
			id := p.NewID()
			machines = append(machines, fmt.Sprint("m-", id))
			p.Servers[id] = &schema.Server{ID: id, Status: "running", Labels: machineLabels(cluster, fmt.Sprint("m-", id))}
		}
	})
	return machines
}

// withFirewall calls f with a pool's firewall, if there is one.
func (c *fakeCloud) withFirewall(cluster, pool string, f func(*schema.Firewall)) {
	c.Do(func(p *project) {
		for _, found := range p.Firewalls {
			if found.Labels[provider.TagCluster] == cluster && found.Labels[provider.TagPool] == pool {
				f(found)
			}
		}
	})
}

// rules decodes a pool's firewall independently of the provider's decoder.
func (c *fakeCloud) rules(_ *testing.T, cluster, pool string) (rules []provider.FirewallRule, ok bool) {
	c.withFirewall(cluster, pool, func(f *schema.Firewall) {
		ok = true
		for _, r := range f.Rules {
			rule := provider.FirewallRule{Protocol: provider.Protocol(r.Protocol)}
			if r.Port != nil {
				if n, _ := fmt.Sscanf(*r.Port, "%d-%d", &rule.First, &rule.Last); n == 1 {
					rule.Last = rule.First
				}
			}
			for _, source := range r.SourceIPs {
				rule.From = netip.MustParsePrefix(source)
				rules = append(rules, rule)
			}
		}
	})
	return rules, ok
}

// controls returns the hooks with which the conformance suite manipulates and inspects the fake.
func (c *fakeCloud) controls() providertest.Controls {
	controls := c.gate.Controls()
	controls.Capacity = func(_ *testing.T, more int) { c.Do(func(p *project) { p.Capacity = len(p.Servers) + more }) }
	controls.Quota = func(_ *testing.T, more int) { c.Do(func(p *project) { p.Quota = len(p.Servers) + more }) }
	controls.Fill = func(_ *testing.T, cluster string, n int) ([]string, func()) {
		return c.addServers(cluster, n), func() { c.Do(func(p *project) { clear(p.Servers) }) }
	}
	controls.Duplicate = func(_ *testing.T, cluster, machine string) {
		c.Do(func(p *project) {
			var network string
			var private []schema.ServerPrivateNet
			for _, s := range p.Servers {
				network, private = s.Labels[tagNetwork], s.PrivateNet
			}
			twin := &schema.Server{ID: p.NewID(), Status: "running", Labels: machineLabels(cluster, machine), PrivateNet: private}
			twin.Labels[tagNetwork] = network
			p.Servers[twin.ID] = twin
		})
	}
	controls.Leftover = func(_ *testing.T, cluster, machine string) {
		c.Do(func(p *project) {
			id := p.NewID()
			p.Volumes[id] = &schema.Volume{ID: id, Labels: machineLabels(cluster, machine)}
		})
	}
	controls.Twin = func(*testing.T, string, *provisionrv1.KeptDisk) string {
		var twin schema.Volume
		c.Do(func(p *project) {
			twin = *slices.Collect(maps.Values(p.Volumes))[0]
			twin.ID, twin.Name = p.NewID(), "restored"
			p.Volumes[twin.ID] = &twin
		})
		return idText(twin.ID)
	}
	controls.PowerCuts = func() (n int) {
		c.Do(func(p *project) { n = p.PowerCuts })
		return n
	}
	controls.Sent = func(_ *testing.T, machine string) *provisionrv1.Choice {
		r := c.createRequestOf(machine)
		sent := &provisionrv1.Choice{Image: idText(r.Image.ID), Type: r.ServerType.Name, Zone: r.Location, Network: idText(r.Networks[0])}
		for _, f := range r.Firewalls {
			sent.Groups = append(sent.Groups, idText(f.Firewall))
		}
		return sent
	}
	controls.Restarts = func(string) (n int) {
		c.Do(func(p *project) {
			for resets := range maps.Values(p.Resets) {
				n += resets
			}
		})
		return n
	}
	controls.PowerOff = func(_ *testing.T, _, machine string) {
		c.Do(func(p *project) {
			for _, s := range p.Servers {
				if s.Labels[provider.TagMachine] == machine {
					s.Status = "off"
				}
			}
		})
	}
	controls.Stored = func() (n int) {
		c.Do(func(p *project) { n = p.Snapshots() })
		return n
	}
	controls.Rules = c.rules
	controls.AddRule = func(_ *testing.T, cluster, pool string, r provider.FirewallRule) {
		c.withFirewall(cluster, pool, func(f *schema.Firewall) {
			f.Rules = append(f.Rules, schema.FirewallRule{
				Direction: "in", Protocol: r.Protocol, Port: new(fmt.Sprint(r.First)), SourceIPs: []string{r.From.String()},
			})
		})
	}
	controls.NoCredentials = func(t *testing.T, cluster string) provider.Provider { return c.open(t, cluster, "") }
	controls.WrongCredentials = func(t *testing.T, cluster string) provider.Provider { return c.open(t, cluster, "a-wrong-token") }
	controls.Secrets = []string{hetznertest.Token, "a-wrong-token"}
	return controls
}

// createRequestOf returns the request that created a machine's server.
func (c *fakeCloud) createRequestOf(machine string) (request schema.ServerCreateRequest) {
	c.Do(func(p *project) {
		for id, s := range p.Servers {
			if s.Labels[provider.TagMachine] == machine {
				request = p.Created[id]
			}
		}
	})
	return request
}

func TestConformance(t *testing.T) {
	providertest.RunVirtual(t, func(t *testing.T) providertest.Config {
		c := newFakeCloud(t)
		return providertest.Config{
			Name: "hetzner", New: func(t *testing.T, cluster string) provider.Provider { return c.open(t, cluster, hetznertest.Token) },
			Network: &provisionrv1.Network{Metadata: &provisionrv1.Metadata{Name: "main"}, Spec: &provisionrv1.NetworkSpec{Provider: "hetzner"}},
			Wish:    &provisionrv1.Wish{Placement: &provisionrv1.Placement{PublicAddress: true}},
			Typos: []providertest.Typo{
				{Name: "an image", Change: func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Name: "debain-12"} }, Nearest: "debian-12"},
				{Name: "a location", Change: func(w *provisionrv1.Wish) { w.Placement.Zones = []string{"fsn"} }, Nearest: "fsn1"},
				{Name: "a network", Change: func(w *provisionrv1.Wish) { w.Network.Spec.Id = "mian" }, Nearest: "main"},
				{Name: "a key", Change: func(w *provisionrv1.Wish) { w.Placement.KeyPair = "admins" }, Nearest: "admin"},
				{Name: "a group", Change: func(w *provisionrv1.Wish) { w.Placement.Group = "appart" }, Nearest: "apart"},
			},
			Many: 260, Timeout: 3 * time.Minute, RangesOnly: true, Cloud: c.controls(),
			Without: map[providertest.Case]string{
				providertest.ResolveSpot:  "there is no spot capacity",
				providertest.ResolveQuota: "the API does not tell a project's limits",
				providertest.LateLaunch:   "there are no request tokens: a name is taken only for a minute, see TestLateCreateIsRefused",
			},
		}
	})
}

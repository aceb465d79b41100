package azure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/network/armnetwork/v12"

	"github.com/provisionr/provisionr/e2e/support/azuretest"
	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const goodToken, badToken = "eyJ.good-secret", "eyJ.bad-secret"

// token is a static credential. The empty token simulates missing credentials.
type token string

func (t token) GetToken(context.Context, policy.TokenRequestOptions) (azcore.AccessToken, error) {
	if t == "" {
		return azcore.AccessToken{}, errors.New("failed to acquire a token.\n" + badToken)
	}
	return azcore.AccessToken{Token: string(t), ExpiresOn: time.Now().Add(24 * time.Hour)}, nil
}

// fakeCloud is an in-memory Azure that grants the permissions which the manual requires for every pool. gate injects faults.
type fakeCloud struct {
	*azuretest.Server
	gate      *providertest.Gate
	transport http.RoundTripper
}

func newFakeCloud(t *testing.T) fakeCloud {
	actions, _ := azuretest.Documented()
	server := azuretest.New(azuretest.Config{Actions: actions, Token: goodToken, Takes: time.Second / 2, Lag: 2 * time.Second})
	gate := &providertest.Gate{Next: server, Throttled: azuretest.Throttled, Op: func(r *http.Request) providertest.Op {
		parts := strings.Split(r.URL.Path, "/")
		return map[string]providertest.Op{
			"PUT virtualMachines": providertest.LaunchOp, "DELETE virtualMachines": providertest.TerminateOp,
			"PUT networkSecurityGroups": providertest.FirewallOp, "PUT images": providertest.CaptureOp, "DELETE images": providertest.DeleteImageOp,
		}[r.Method+" "+parts[len(parts)-2]]
	}}
	network := memnet.Serve(gate)
	t.Cleanup(func() {
		if err := network.Close(); err != nil || len(server.Violations()) > 0 {
			t.Errorf("violations of the API: %q, %v", server.Violations(), err)
		}
	})
	return fakeCloud{server, gate, providertest.InOrder(network.Client().Transport)}
}

func (w fakeCloud) open(t *testing.T, cluster string, credential token) *Provider {
	t.Helper()
	spec := azuretest.Spec("https://azure.test")
	spec.Unauthenticated = false
	p, err := New(Config{ClusterID: cluster, Spec: spec, Transport: w.transport, Credential: credential})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func groupName(cluster, pool string) string {
	return (&Provider{cluster: cluster, region: azuretest.Region}).prefix() + pool
}

// rules decodes a pool's network security group independently of the provider's decoder. It fails the test unless the deny rules block
// all other traffic.
func (w fakeCloud) rules(t *testing.T, cluster, pool string) (rules []provider.FirewallRule, ok bool) {
	all, ok := w.Groups()[groupName(cluster, pool)]
	denied := map[string]int32{}
	for _, r := range all {
		if *r.Properties.Access == armnetwork.SecurityRuleAccessDeny {
			denied[string(*r.Properties.Protocol)] = *r.Properties.Priority
		}
	}
	if all != nil && (len(denied) != 6 || denied["*"] != 4096) {
		t.Errorf("the group of %s denies only %v, want five protocols and * at priority 4096", pool, denied)
	}
	names := map[string]string{"Tcp": "tcp", "Udp": "udp", "Icmp": "icmp", "Esp": "50", "Ah": "51", "*": "all"}
	for _, r := range all {
		if *r.Properties.Access == armnetwork.SecurityRuleAccessDeny {
			continue
		}
		rule := provider.FirewallRule{Protocol: names[string(*r.Properties.Protocol)]}
		if *r.Properties.Priority > max(denied["Tcp"], denied["Udp"], denied["Icmp"], denied["Esp"], denied["Ah"]) {
			rule.Protocol = strings.TrimPrefix(deref(r.Properties.Description), "protocol ")
		}
		ports := strings.Split(*r.Properties.DestinationPortRange, "-")
		first, _ := strconv.Atoi(ports[0])
		last, _ := strconv.Atoi(ports[len(ports)-1])
		rule.First, rule.Last = uint16(first), uint16(last)
		rule.From, _ = netip.ParsePrefix(deref(r.Properties.SourceAddressPrefix))
		for _, g := range r.Properties.SourceApplicationSecurityGroups {
			rule.Pool = strings.TrimPrefix(baseName(*g.ID), groupName(cluster, ""))
		}
		rules = append(rules, rule)
	}
	return rules, ok
}

// manualRule returns a rule that allows inbound TCP, as a user might add it.
func manualRule(from, ports string) rule {
	return rule{
		Access: new(armnetwork.SecurityRuleAccessAllow), Direction: new(armnetwork.SecurityRuleDirectionInbound), Priority: new(int32(1500)),
		Protocol: new(armnetwork.SecurityRuleProtocolTCP), SourceAddressPrefix: &from, SourcePortRange: new("*"),
		DestinationAddressPrefix: new("*"), DestinationPortRange: &ports,
	}
}

// launchedChoice reconstructs, from the fake's VM and interface, the choice that a machine was launched with.
func (w fakeCloud) launchedChoice(_ *testing.T, machineID string) *provisionrv1.Choice {
	vm, nic := w.VMs()[nameOf(machineID)], w.Interface(nameOf(machineID))
	ref := vm.Properties.StorageProfile.ImageReference
	image := deref(ref.ID)
	if image == "" {
		image = strings.Join([]string{*ref.Publisher, *ref.Offer, *ref.SKU, *ref.Version}, ":")
	}
	sent := &provisionrv1.Choice{
		Image: image, Zone: *vm.Zones[0],
		Type: string(*vm.Properties.HardwareProfile.VMSize), Spot: vm.Properties.Priority != nil, Subnet: *ipConfigOf(nic).Subnet.ID,
	}
	if group := nic.Properties.NetworkSecurityGroup; group != nil {
		sent.Groups = []string{*group.ID, *ipConfigOf(nic).ApplicationSecurityGroups[0].ID}
	}
	return sent
}

// controls returns the hooks with which the conformance suite manipulates and inspects the fake.
func (w fakeCloud) controls() providertest.Controls {
	tags := func(cluster, machineID string) map[string]*string {
		return map[string]*string{"Provisionr-Cluster": &cluster, provider.TagMachine: &machineID}
	}
	c := w.gate.Controls()
	c.Capacity = func(_ *testing.T, more int) { w.SetCapacity(more) }
	c.Quota = func(_ *testing.T, more int) { w.SetQuota("virtualMachines", more) }
	c.Fill = func(_ *testing.T, cluster string, n int) (ids []string, empty func()) {
		var removals []func()
		for i := range n {
			ids = append(ids, fmt.Sprintf("m-%016d", i))
			removals = append(removals, w.AddBare(nameOf(ids[i]), tags(cluster, ids[i]), true))
		}
		return ids, func() {
			for _, remove := range removals {
				remove()
			}
		}
	}
	c.Leftover = func(_ *testing.T, cluster, id string) { w.AddBare(nameOf(id), tags(cluster, id), false) }
	c.Twin = func(_ *testing.T, cluster string, of *provisionrv1.KeptDisk) string {
		w.AddDisk("restored", diskWithTags(provider.KeptDiskTags(&provisionrv1.LaunchRequest{ClusterId: cluster, Slot: of.Slot}, of.Number)))
		return "restored"
	}
	c.PowerOff = func(_ *testing.T, _, id string) { w.PowerOff(nameOf(id)) }
	c.Stored = w.Managed
	c.Restarts = func(id string) int { return w.VMs()[nameOf(id)].Restarts }
	c.Sent = w.launchedChoice
	c.Rules = w.rules
	c.Secrets = []string{goodToken, badToken}
	c.AddRule = func(_ *testing.T, cluster, pool string, r provider.FirewallRule) {
		w.AddRule(groupName(cluster, pool), manualRule(r.From.String(), fmt.Sprint(r.First)))
	}
	c.NoCredentials = func(t *testing.T, cluster string) provider.Provider { return w.open(t, cluster, "") }
	c.WrongCredentials = func(t *testing.T, cluster string) provider.Provider { return w.open(t, cluster, badToken) }
	return c
}

func TestConformance(t *testing.T) {
	providertest.RunVirtual(t, func(t *testing.T) providertest.Config {
		w := newFakeCloud(t)
		if slices.Contains(providertest.Images(), providertest.Case(baseName(t.Name()))) {
			always, _ := azuretest.Documented()
			w.Allow(append(always, bakingPermissions...)...)
		}
		c := providertest.Config{
			Name: "azure", Cloud: w.controls(), Reserved: azuretest.Reserved,
			New:     func(t *testing.T, cluster string) provider.Provider { return w.open(t, cluster, goodToken) },
			Network: &provisionrv1.Network{Metadata: &provisionrv1.Metadata{Name: "azure"}, Spec: &provisionrv1.NetworkSpec{}},
			Typos: []providertest.Typo{
				{Name: "a network", Change: func(w *provisionrv1.Wish) { w.Network.Spec.Id = "mian" }, Nearest: azuretest.Network},
				{Name: "a subnet", Change: func(w *provisionrv1.Wish) { w.Network.Spec.Subnets = []string{"defualt"} }, Nearest: "default"},
				{Name: "a zone", Change: func(w *provisionrv1.Wish) {
					w.Placement = &provisionrv1.Placement{Zones: []string{"a"}}
				}, Nearest: "1, 2"},
			},
			Without: map[providertest.Case]string{
				providertest.LateLaunch:       "Azure has no request tokens, and forgets the name of a deleted VM",
				providertest.DuplicatesPruned: "a machine's VM has one name, so there cannot be two",
			},
		}
		if !depth.Full() {
			c.Many = 260
			c.Without[providertest.KeptDiskFaults] = "it takes seconds"
		}
		return c
	})
}

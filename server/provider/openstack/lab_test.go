//go:build openstack

package openstack

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/limits"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/quotasets"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/config"
	"github.com/gophercloud/gophercloud/v2/openstack/config/clouds"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/projects"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/groups"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/rules"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// lab gives tests direct access to the real control plane that tools/openstack starts, as its administrator and as the project's user.
// It spells out the expected resource names itself, so that it checks the provider independently.
type lab struct {
	admin, placement, compute, network, image *gophercloud.ServiceClient
	project                                   string
}

func must[T any](t *testing.T) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func newLab(t *testing.T) *lab {
	t.Helper()
	client := func(cloud string) (*gophercloud.ProviderClient, gophercloud.EndpointOpts) {
		// The library reads the secure.yaml beside clouds.yaml only if it is given the location.
		auth, endpoint, _, err := clouds.Parse(clouds.WithCloudName(cloud), clouds.WithLocations(os.Getenv("OS_CLIENT_CONFIG_FILE")))
		if err != nil {
			t.Fatal(err)
		}
		auth.AllowReauth = true
		return must[*gophercloud.ProviderClient](t)(config.NewProviderClient(t.Context(), auth)), endpoint
	}
	admin, endpoint := client("admin")
	tester, _ := client("provisionr")
	service := must[*gophercloud.ServiceClient](t)
	l := &lab{
		admin: service(openstack.NewComputeV2(admin, endpoint)), placement: service(openstack.NewPlacementV1(admin, endpoint)),
		compute: service(openstack.NewComputeV2(tester, endpoint)), network: service(openstack.NewNetworkV2(tester, endpoint)),
		image: service(openstack.NewImageV2(tester, endpoint)),
	}
	l.placement.Microversion = "1.28"
	identity := service(openstack.NewIdentityV3(admin, endpoint))
	pager := projects.List(identity, projects.ListOpts{Name: "provisionr"})
	found := must[[]projects.Project](t)(allPages(t.Context(), pager, projects.ExtractProjects))
	l.project = found[0].ID
	return l
}

// limitQuota limits the project to the given number of additional servers until the test ends.
func (l *lab) limitQuota(t *testing.T, more int) {
	used := must[*limits.Limits](t)(limits.Get(t.Context(), l.compute, limits.GetOpts{}).Extract()).Absolute.TotalInstancesUsed
	l.setInstanceQuota(t.Context(), t, used+more)
	t.Cleanup(func() { l.setInstanceQuota(context.WithoutCancel(t.Context()), t, -1) })
}

func (l *lab) setInstanceQuota(ctx context.Context, t *testing.T, limit int) {
	if _, err := quotasets.Update(ctx, l.admin, l.project, quotasets.UpdateOpts{Instances: &limit}).Extract(); err != nil {
		t.Error(err)
	}
}

// capacityLimiter returns a function that leaves only the given number of vCPUs free on the single host, by filling the rest with dummy
// allocations in the Placement service.
func (l *lab) capacityLimiter() func(t *testing.T, more int) {
	var mu sync.Mutex
	var allocations []string
	release := func(ctx context.Context, t *testing.T) {
		for _, id := range allocations {
			if _, err := l.placement.Delete(ctx, l.placement.ServiceURL("allocations", id), nil); err != nil {
				t.Error(err)
			}
		}
		allocations = nil
	}
	return func(t *testing.T, more int) {
		mu.Lock()
		defer mu.Unlock()
		release(t.Context(), t)
		var hosts struct {
			Providers []struct {
				UUID string `json:"uuid"`
			} `json:"resource_providers"`
		}
		l.get(t, l.placement.ServiceURL("resource_providers"), &hosts)
		host := hosts.Providers[0].UUID
		var stock struct {
			Inventories map[string]struct {
				Total    int     `json:"total"`
				Reserved int     `json:"reserved"`
				MaxUnit  int     `json:"max_unit"`
				Ratio    float64 `json:"allocation_ratio"`
			} `json:"inventories"`
		}
		l.get(t, l.placement.ServiceURL("resource_providers", host, "inventories"), &stock)
		var used struct {
			Usages map[string]int `json:"usages"`
		}
		l.get(t, l.placement.ServiceURL("resource_providers", host, "usages"), &used)
		cpus := stock.Inventories["VCPU"]
		toFill := int(float64(cpus.Total-cpus.Reserved)*cpus.Ratio) - used.Usages["VCPU"] - more
		for toFill > 0 {
			vcpus, id := min(toFill, cpus.MaxUnit), uuid()
			body := map[string]any{
				"allocations": map[string]any{host: map[string]any{"resources": map[string]int{"VCPU": vcpus}}},
				"project_id":  l.project, "user_id": l.project, "consumer_generation": nil,
			}
			opts := &gophercloud.RequestOpts{OkCodes: []int{204}}
			if _, err := l.placement.Put(t.Context(), l.placement.ServiceURL("allocations", id), body, nil, opts); err != nil {
				t.Fatal(err)
			}
			allocations = append(allocations, id)
			toFill -= vcpus
		}
		t.Cleanup(func() {
			mu.Lock()
			defer mu.Unlock()
			release(context.WithoutCancel(t.Context()), t)
		})
	}
}

func (l *lab) get(t *testing.T, url string, into any) {
	t.Helper()
	if _, err := l.placement.Get(t.Context(), url, into, nil); err != nil {
		t.Fatal(err)
	}
}

func uuid() string {
	b := make([]byte, 16)
	rand.Read(b)
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

func machineID() string { return "m-" + uuid()[:8] + "00000000" }

// createServer creates a server with the provider's metadata and tags, but without a network.
func (l *lab) createServer(t *testing.T, cluster, machine string) {
	client := *l.compute
	client.Microversion = "2.52"
	all := must[[]images.Image](t)(allPages(t.Context(), images.List(l.image, images.ListOpts{Name: "debian-12-generic"}), images.ExtractImages))
	allFlavors := must[[]flavors.Flavor](t)(allPages(t.Context(), flavors.ListDetail(l.compute, flavors.ListOpts{}), flavors.ExtractFlavors))
	tiny := slices.IndexFunc(allFlavors, func(f flavors.Flavor) bool { return f.Name == "m1.tiny" })
	_, err := servers.Create(t.Context(), &client, servers.CreateOpts{
		Name: "lab-" + machine, ImageRef: all[0].ID, FlavorRef: allFlavors[tiny].ID, Networks: "none",
		Metadata: map[string]string{"provisionr-cluster": cluster, "provisionr-machine": machine, "provisionr-pool": "pt"},
		Tags:     []string{"provisionr-cluster=" + cluster, "provisionr-machine=" + machine},
	}, nil).Extract()
	if err != nil {
		t.Fatal(err)
	}
}

// createServers creates n servers, four at a time. It returns their machine IDs and a function that deletes the cluster's servers.
func (l *lab) createServers(t *testing.T, cluster string, n int) (ids []string, deleteAll func()) {
	for range n {
		ids = append(ids, machineID())
	}
	var wait sync.WaitGroup
	work := make(chan string)
	for range 4 {
		wait.Go(func() {
			for id := range work {
				l.createServer(t, cluster, id)
			}
		})
	}
	for _, id := range ids {
		work <- id
	}
	close(work)
	wait.Wait()
	return ids, func() {
		client := *l.compute
		client.Microversion = "2.52"
		ctx := context.WithoutCancel(t.Context())
		deadline := time.Now().Add(3 * time.Minute)
		for {
			all, err := allPages(ctx, servers.List(&client, servers.ListOpts{Tags: "provisionr-cluster=" + cluster}), servers.ExtractServers)
			if err != nil || len(all) == 0 || time.Now().After(deadline) {
				if err != nil || len(all) > 0 {
					t.Errorf("%d servers are left: %v", len(all), err)
				}
				return
			}
			for _, server := range all {
				if server.TaskState != "deleting" {
					if err := servers.Delete(ctx, &client, server.ID).ExtractErr(); err != nil && !gophercloud.ResponseCodeIs(err, 404) {
						t.Error(err)
					}
				}
			}
		}
	}
}

// createLeftoverPort creates the port that an interrupted launch would leave behind.
func (l *lab) createLeftoverPort(t *testing.T, cluster, machine string) {
	pager := networks.List(l.network, networks.ListOpts{Name: "provisionr-net"})
	net := must[[]networks.Network](t)(allPages(t.Context(), pager, networks.ExtractNetworks))
	_, err := ports.Create(t.Context(), l.network, ports.CreateOpts{
		NetworkID: net[0].ID, Name: "pv-" + machine, Description: "provisionr-cluster=" + cluster,
	}).Extract()
	if err != nil {
		t.Fatal(err)
	}
}

// launchedChoice reads back from Nova and Neutron the image, flavor, zone and network that a machine was launched with.
func (l *lab) launchedChoice(t *testing.T, machine string) *provisionrv1.Choice {
	client := *l.compute
	client.Microversion = "2.26" // From 2.47 on, responses omit the flavor's ID.
	pager := servers.List(&client, servers.ListOpts{Tags: "provisionr-machine=" + machine})
	found := must[[]servers.Server](t)(allPages(t.Context(), pager, servers.ExtractServers))
	if len(found) != 1 {
		t.Fatalf("machine %s has %d servers, want 1", machine, len(found))
	}
	server := found[0]
	image, _ := server.Image["id"].(string)
	flavor, _ := server.Flavor["id"].(string)
	machinePorts := must[[]ports.Port](t)(allPages(t.Context(), ports.List(l.network, ports.ListOpts{Name: "pv-" + machine}), ports.ExtractPorts))
	port := machinePorts[0]
	return &provisionrv1.Choice{
		Image: image, Type: flavor, Zone: server.AvailabilityZone,
		Network: port.NetworkID, Subnet: port.FixedIPs[0].SubnetID, Groups: port.SecurityGroups,
	}
}

// group returns a pool's security group, the names of all groups by ID, and whether the pool's group exists.
func (l *lab) group(t *testing.T, cluster, pool string) (groups.SecGroup, map[string]string, bool) {
	all := must[[]groups.SecGroup](t)(allPages(t.Context(), groups.List(l.network, groups.ListOpts{}), groups.ExtractGroups))
	names := map[string]string{}
	for _, g := range all {
		names[g.ID] = g.Name
	}
	i := slices.IndexFunc(all, func(g groups.SecGroup) bool { return g.Name == "provisionr-"+cluster+"-"+pool })
	if i < 0 {
		return groups.SecGroup{}, names, false
	}
	return all[i], names, true
}

// rules reads a pool's inbound rules. Neutron stores a rule whose source is a pool once per IP version, so duplicates are dropped.
func (l *lab) rules(t *testing.T, cluster, pool string) ([]provider.FirewallRule, bool) {
	group, names, ok := l.group(t, cluster, pool)
	var found []provider.FirewallRule
	for _, r := range group.Rules {
		if r.Direction != "ingress" {
			continue
		}
		f := provider.FirewallRule{Protocol: r.Protocol, First: uint16(r.PortRangeMin), Last: uint16(r.PortRangeMax)}
		if f.Protocol == "" {
			f.Protocol = "all"
		}
		switch {
		case r.RemoteGroupID != "":
			f.Pool = names[r.RemoteGroupID][len("provisionr-"+cluster+"-"):]
		case r.RemoteIPPrefix != "":
			f.From = netip.MustParsePrefix(r.RemoteIPPrefix)
		default:
			f.From = netip.MustParsePrefix(map[string]string{"IPv4": "0.0.0.0/0", "IPv6": "::/0"}[r.EtherType])
		}
		if !slices.Contains(found, f) {
			found = append(found, f)
		}
	}
	return found, ok
}

func (l *lab) addRule(t *testing.T, cluster, pool string, f provider.FirewallRule) {
	group, _, _ := l.group(t, cluster, pool)
	_, err := rules.Create(t.Context(), l.network, rules.CreateOpts{
		SecGroupID: group.ID, Direction: rules.DirIngress, EtherType: rules.EtherType4, Protocol: rules.RuleProtocol(f.Protocol),
		PortRangeMin: int(f.First), PortRangeMax: int(f.Last), RemoteIPPrefix: f.From.String(),
	}).Extract()
	if err != nil {
		t.Fatal(err)
	}
}

package openstack

import (
	"context"
	"slices"
	"strings"

	volumelimits "github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/limits"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/limits"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/layer3/routers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/quotas"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// egressSubject is the subject of the findings about how machines reach the package mirrors.
	egressSubject = "way out"
	// newPoolRules is about how many rules the security group of a small pool has.
	newPoolRules = 10
)

// Check implements provider.Checker. It reports whether the project has the permissions, quotas and outbound route for a pool's
// requirements (wish). OpenStack has no API to query its policies, so permissions are tested by reading from each service.
func (p *Provider) Check(ctx context.Context, wish *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var f provider.Findings
	s, err := p.open(ctx)
	if err != nil {
		f.Unknown(provider.Permission, "services", err.Error())
		return f
	}
	reportService := func(name string, err error) {
		switch provider.KindOf(err) {
		// The kind is empty if err is nil.
		case "":
			f.OK(provider.Permission, name, "it answers")
		case provider.Unauthorized:
			f.Missing(provider.Permission, name, err.Error(), "give the credentials the roles that `provisionr provider policy openstack` names")
		default:
			f.Unknown(provider.Permission, name, err.Error())
		}
	}
	all, err := s.servers(ctx, "")
	reportService("compute (nova)", err)
	_, err = s.groups(ctx)
	reportService("network (neutron)", err)
	_, err = s.listImages(ctx, "")
	reportService("image (glance)", err)
	const storage, noCinder = "block storage (cinder)", "the catalogue has none, so machines can have no volumes"
	switch h := wish.GetHardware(); {
	case s.volume != nil:
		_, err = s.listVolumes(ctx, nil)
		reportService(storage, err)
	case hasRootVolume(h, choice) || len(h.GetDisks()) > 0:
		f.Missing(provider.Permission, storage, noCinder, "remove hardware.disks, and use a flavor that has a root disk")
	default:
		f.Warn(provider.Permission, storage, noCinder, "ask the cloud's operator before you use hardware.disks")
	}
	existing := len(slices.DeleteFunc(all, func(x servers.Server) bool { return x.Metadata[keyPool] != wish.GetPool() }))
	s.checkQuotas(ctx, &f, wish, choice, existing)
	return append(f, s.checkEgress(ctx, wish)...)
}

// checkQuotas compares the quotas of Nova, Neutron and Cinder with what the wish needs beyond its existing machines.
func (s *session) checkQuotas(ctx context.Context, f *provider.Findings, wish *provisionrv1.Wish,
	choice *provisionrv1.Choice, existing int) {
	h := wish.GetHardware()
	newMachines := max(0, int(max(1, wish.GetCount()))-existing)
	newGroups := 1 - min(1, existing) // A pool with machines already has its security group.
	checkQuota := func(name string, used, limit, more int) {
		if limit < 0 {
			f.OK(provider.Quota, name, "unlimited")
			return
		}
		f.Room(name, int64(used), int64(limit), int64(more), "ask the cloud's operator to raise it")
	}
	if nova, err := limits.Get(ctx, s.compute, limits.GetOpts{}).Extract(); err != nil {
		f.Unknown(provider.Quota, "nova", classify(err, "asking for the project's limits").Error())
	} else {
		l := nova.Absolute
		checkQuota("instances", l.TotalInstancesUsed, l.MaxTotalInstances, newMachines)
		checkQuota("cores", l.TotalCoresUsed, l.MaxTotalCores, newMachines*int(max(1, choice.GetCpus(), h.GetCpus())))
		checkQuota("ram", l.TotalRAMUsed, l.MaxTotalRAMSize, newMachines*int(max(choice.GetMemoryMib(), h.GetMemoryMib())))
	}
	if neutron, err := quotas.GetDetail(ctx, s.network, s.project).Extract(); err != nil || neutron == nil {
		f.Unknown(provider.Quota, "neutron", "the project's quotas of ports, security groups and floating IPs cannot be read")
	} else {
		checkNeutron := func(name string, q quotas.QuotaDetail, more int) { checkQuota(name, q.Used+q.Reserved, q.Limit, more) }
		checkNeutron("port", neutron.Port, newMachines)
		checkNeutron("security_group", neutron.SecurityGroup, newGroups)
		checkNeutron("security_group_rule", neutron.SecurityGroupRule, newGroups*newPoolRules)
		if placement := wish.GetPlacement(); placement.GetPublicAddress() && len(placement.GetPublicAddresses()) == 0 {
			checkNeutron("floatingip", neutron.FloatingIP, newMachines)
		}
	}
	volumes, gib := len(h.GetDisks()), 0
	for _, d := range h.GetDisks() {
		gib += int(d.GetSizeGib())
	}
	if hasRootVolume(h, choice) {
		volumes++
		gib += int(rootGib(h, choice))
	}
	if s.volume == nil || volumes == 0 {
		return
	}
	if cinder, err := volumelimits.Get(ctx, s.volume).Extract(); err != nil {
		f.Unknown(provider.Quota, "cinder", classify(err, "asking for the limits of volumes").Error())
	} else {
		l := cinder.Absolute
		checkQuota("volumes", l.TotalVolumesUsed, l.MaxTotalVolumes, newMachines*volumes)
		checkQuota("gigabytes", l.TotalGigabytesUsed, l.MaxTotalVolumeGigabytes, newMachines*gib)
	}
}

// checkEgress reports whether and how the pool's machines can reach the package mirrors.
func (s *session) checkEgress(ctx context.Context, wish *provisionrv1.Wish) (f provider.Findings) {
	if wish.GetNetwork().GetSpec().GetHttpProxy() != "" {
		f.OK(provider.Route, egressSubject, "through the Network's httpProxy")
		return f
	}
	net, err := s.findNetwork(ctx, wish.GetNetwork().GetSpec())
	var router *routers.Router
	var hasGatewayPort bool
	if err == nil {
		router, hasGatewayPort, err = s.gatewayRouter(ctx, net)
	}
	const orProxy = ", or set the Network's httpProxy"
	public := wish.GetPlacement().GetPublicAddress() || len(wish.GetPlacement().GetPublicAddresses()) > 0
	switch {
	case err != nil:
		f.Unknown(provider.Route, egressSubject, err.Error())
	case net.external:
		f.OK(provider.Route, egressSubject, "network "+net.name+" is external")
	// A gateway may exist outside this project's view: some port has its address, or another project owns the network.
	case router == nil && (hasGatewayPort || net.owner != s.project):
		f.Unknown(provider.Route, egressSubject, "the gateway of network "+net.name+" is no router that this project can see")
	case router == nil:
		f.Missing(provider.Route, egressSubject, "network "+net.name+" has no router, so its machines may be unable to install packages",
			"unless its gateway is outside of OpenStack, add its subnet to a router that has an external gateway"+orProxy)
	case router.GatewayInfo.NetworkID == "":
		f.Missing(provider.Route, egressSubject, "router "+router.Name+" has no external gateway, so machines cannot install packages",
			"give it one with `openstack router set --external-gateway`"+orProxy)
	case router.GatewayInfo.EnableSNAT != nil && !*router.GatewayInfo.EnableSNAT && !public:
		f.Unknown(provider.Route, egressSubject,
			"router "+router.Name+" translates no addresses, so the external network must route those of the machines")
	default:
		f.OK(provider.Route, egressSubject, "through router "+router.Name)
	}
	return f
}

// gatewayRouter returns the router that has the gateway address of a network's subnet, or nil. hasGatewayPort reports whether any port
// has that address, even a port that belongs to no visible router.
func (s *session) gatewayRouter(ctx context.Context, net resolvedNetwork) (router *routers.Router, hasGatewayPort bool, err error) {
	address := net.primary().GatewayIP
	if address == "" {
		return nil, false, nil
	}
	opts := ports.ListOpts{NetworkID: net.id, FixedIPs: []ports.FixedIPOpts{{IPAddress: address}}}
	all, err := allPages(ctx, ports.List(s.network, opts), ports.ExtractPorts)
	at := slices.IndexFunc(all, func(port ports.Port) bool {
		return slices.ContainsFunc(port.FixedIPs, func(ip ports.IP) bool { return ip.IPAddress == address })
	})
	if at < 0 {
		return nil, false, classify(err, "looking for the gateway of network "+net.name)
	}
	// Routers' ports have owners such as network:router_interface and network:ha_router_replicated_interface (neutron-lib,
	// ROUTER_INTERFACE_OWNERS).
	if !strings.Contains(all[at].DeviceOwner, "router") {
		return nil, true, nil
	}
	router, err = routers.Get(ctx, s.network, all[at].DeviceID).Extract()
	return router, true, ignoreNotFound(err, "looking at router "+all[at].DeviceID)
}

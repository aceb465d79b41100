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
	// routeOut is the subject of the findings about how machines reach the package mirrors.
	routeOut = "way out"
	// newPoolRules is about how many rules the security group of a small pool has.
	newPoolRules = 10
)

// Check implements provider.Checker. OpenStack cannot be asked what its policies allow, so it reads from each service.
func (p *Provider) Check(ctx context.Context, wish *provisionrv1.Wish, choice *provisionrv1.Choice) []*provisionrv1.ProviderFinding {
	var f provider.Findings
	s, err := p.open(ctx)
	if err != nil {
		f.Unknown(provider.Permission, "services", err.Error())
		return f
	}
	service := func(name string, err error) {
		switch provider.KindOf(err) {
		case "":
			f.OK(provider.Permission, name, "it answers")
		case provider.Unauthorized:
			f.Missing(provider.Permission, name, err.Error(), "give the credentials the roles that `provisionr provider policy openstack` names")
		default:
			f.Unknown(provider.Permission, name, err.Error())
		}
	}
	all, err := s.servers(ctx, "")
	service("compute (nova)", err)
	_, err = s.groups(ctx)
	service("network (neutron)", err)
	_, err = s.listImages(ctx, "")
	service("image (glance)", err)
	const storage, without = "block storage (cinder)", "the catalogue has none, so machines can have no volumes"
	switch h := wish.GetHardware(); {
	case s.volume != nil:
		_, err = s.marked(ctx, nil)
		service(storage, err)
	case rootVolume(h, choice) || len(h.GetDisks()) > 0:
		f.Missing(provider.Permission, storage, without, "remove hardware.disks, and use a flavor that has a root disk")
	default:
		f.Warn(provider.Permission, storage, without, "ask the cloud's operator before you use hardware.disks")
	}
	existing := len(slices.DeleteFunc(all, func(x servers.Server) bool { return x.Metadata[keyPool] != wish.GetPool() }))
	s.checkQuotas(ctx, &f, wish, choice, existing)
	return append(f, s.egress(ctx, wish)...)
}

// checkQuotas compares the quotas of Nova, Neutron and Cinder with what the wish needs beyond its existing machines.
func (s *session) checkQuotas(ctx context.Context, f *provider.Findings, wish *provisionrv1.Wish,
	choice *provisionrv1.Choice, existing int) {
	count, groups, h := max(0, int(max(1, wish.GetCount()))-existing), 1-min(1, existing), wish.GetHardware()
	room := func(name string, used, limit, more int) {
		if limit < 0 {
			f.OK(provider.Quota, name, "unlimited")
			return
		}
		f.Room(name, int64(used), int64(limit), int64(more), "ask the cloud's operator to raise it")
	}
	if nova, err := limits.Get(ctx, s.compute, limits.GetOpts{}).Extract(); err != nil {
		f.Unknown(provider.Quota, "nova", fail(err, "asking for the project's limits").Error())
	} else {
		l := nova.Absolute
		room("instances", l.TotalInstancesUsed, l.MaxTotalInstances, count)
		room("cores", l.TotalCoresUsed, l.MaxTotalCores, count*int(max(1, choice.GetCpus(), h.GetCpus())))
		room("ram", l.TotalRAMUsed, l.MaxTotalRAMSize, count*int(max(choice.GetMemoryMib(), h.GetMemoryMib())))
	}
	if neutron, err := quotas.GetDetail(ctx, s.network, s.project).Extract(); err != nil || neutron == nil {
		f.Unknown(provider.Quota, "neutron", "the project's quotas of ports, security groups and floating IPs cannot be read")
	} else {
		detail := func(name string, q quotas.QuotaDetail, more int) { room(name, q.Used+q.Reserved, q.Limit, more) }
		detail("port", neutron.Port, count)
		detail("security_group", neutron.SecurityGroup, groups)
		detail("security_group_rule", neutron.SecurityGroupRule, groups*newPoolRules)
		if placement := wish.GetPlacement(); placement.GetPublicAddress() && len(placement.GetPublicAddresses()) == 0 {
			detail("floatingip", neutron.FloatingIP, count)
		}
	}
	volumes, gib := len(h.GetDisks()), 0
	for _, d := range h.GetDisks() {
		gib += int(d.GetSizeGib())
	}
	if rootVolume(h, choice) {
		volumes, gib = volumes+1, gib+int(rootGib(h, choice))
	}
	if s.volume == nil || volumes == 0 {
		return
	}
	if cinder, err := volumelimits.Get(ctx, s.volume).Extract(); err != nil {
		f.Unknown(provider.Quota, "cinder", fail(err, "asking for the limits of volumes").Error())
	} else {
		l := cinder.Absolute
		room("volumes", l.TotalVolumesUsed, l.MaxTotalVolumes, count*volumes)
		room("gigabytes", l.TotalGigabytesUsed, l.MaxTotalVolumeGigabytes, count*gib)
	}
}

// egress finds out how the machines of a wish reach the package mirrors.
func (s *session) egress(ctx context.Context, wish *provisionrv1.Wish) (f provider.Findings) {
	if wish.GetNetwork().GetSpec().GetHttpProxy() != "" {
		f.OK(provider.Route, routeOut, "through the Network's httpProxy")
		return f
	}
	net, err := s.findNetwork(ctx, wish.GetNetwork().GetSpec())
	var router *routers.Router
	var other bool
	if err == nil {
		router, other, err = s.gateway(ctx, net)
	}
	const orProxy = ", or set the Network's httpProxy"
	public := wish.GetPlacement().GetPublicAddress() || len(wish.GetPlacement().GetPublicAddresses()) > 0
	switch {
	case err != nil:
		f.Unknown(provider.Route, routeOut, err.Error())
	case net.external:
		f.OK(provider.Route, routeOut, "network "+net.name+" is external")
	case router == nil && (other || net.owner != s.project):
		f.Unknown(provider.Route, routeOut, "the gateway of network "+net.name+" is no router that this project can see")
	case router == nil:
		f.Missing(provider.Route, routeOut, "network "+net.name+" has no router, so its machines may be unable to install packages",
			"unless its gateway is outside of OpenStack, add its subnet to a router that has an external gateway"+orProxy)
	case router.GatewayInfo.NetworkID == "":
		f.Missing(provider.Route, routeOut, "router "+router.Name+" has no external gateway, so machines cannot install packages",
			"give it one with `openstack router set --external-gateway`"+orProxy)
	case router.GatewayInfo.EnableSNAT != nil && !*router.GatewayInfo.EnableSNAT && !public:
		f.Unknown(provider.Route, routeOut,
			"router "+router.Name+" translates no addresses, so the external network must route those of the machines")
	default:
		f.OK(provider.Route, routeOut, "through router "+router.Name)
	}
	return f
}

// gateway returns the router that has the gateway address of a network's subnet. other says that something else has it.
func (s *session) gateway(ctx context.Context, net attached) (router *routers.Router, other bool, err error) {
	address := net.primary().GatewayIP
	if address == "" {
		return nil, false, nil
	}
	opts := ports.ListOpts{NetworkID: net.id, FixedIPs: []ports.FixedIPOpts{{IPAddress: address}}}
	all, err := pages(ctx, ports.List(s.network, opts), ports.ExtractPorts)
	at := slices.IndexFunc(all, func(port ports.Port) bool {
		return slices.ContainsFunc(port.FixedIPs, func(ip ports.IP) bool { return ip.IPAddress == address })
	})
	if at < 0 {
		return nil, false, fail(err, "looking for the gateway of network "+net.name)
	}
	// Such as network:router_interface and network:ha_router_replicated_interface (neutron-lib, ROUTER_INTERFACE_OWNERS).
	if !strings.Contains(all[at].DeviceOwner, "router") {
		return nil, true, nil
	}
	router, err = routers.Get(ctx, s.network, all[at].DeviceID).Extract()
	return router, true, ignoreMissing(err, "looking at router "+all[at].DeviceID)
}

package spec

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// kindRules lists the features of a kind of provider. Others are rejected without calling the provider.
type kindRules struct {
	// images lists the supported image selectors.
	images []string
	// types, disks and spot are set if it supports machine types, data disks and disk options, and spot capacity.
	types, disks, spot bool
	// placement lists the supported fields of Placement.
	placement []string
	// network says how its networks get their addresses.
	network networkRule
	// sharedKernel says that its machines are containers of one host.
	sharedKernel bool
	// adopted says that it cannot create machines.
	adopted bool
}

type networkRule int

const (
	// cloudNetwork exists at the provider, which defines the range and assigns the addresses.
	cloudNetwork networkRule = iota
	// eitherNetwork exists at the provider; Provisionr may assign the addresses.
	eitherNetwork
	// hostNetwork is created on the owner's host, and Provisionr assigns the addresses.
	hostNetwork
	// foreignNetwork is managed by the user.
	foreignNetwork
)

func rulesOf(kind string) (kindRules, bool) {
	all := []string{"zones", "group", "publicAddress", "ipv6", "keyPair", "identity", "publicNetwork", "spread", "firewallGroups", "publicAddresses", "metadataHops"}
	r, ok := map[string]kindRules{
		"local":  {network: hostNetwork, sharedKernel: true},
		"static": {network: foreignNetwork, adopted: true},
		"qemu":   {images: []string{"url"}, disks: true, network: hostNetwork},
		"aws": {images: []string{"id", "parameter", "name"}, types: true, disks: true, spot: true,
			placement: []string{"zones", "group", "publicAddress", "ipv6", "keyPair", "identity", "spread", "firewallGroups", "publicAddresses", "metadataHops"}},
		"gce": {images: []string{"id", "family", "name"}, types: true, disks: true, spot: true,
			placement: []string{"zones", "group", "publicAddress", "ipv6", "identity", "spread", "firewallGroups", "publicAddresses"}},
		"openstack": {images: []string{"id", "name"}, types: true, disks: true,
			placement: []string{"zones", "group", "publicAddress", "ipv6", "keyPair", "publicNetwork", "spread", "firewallGroups", "publicAddresses"}, network: eitherNetwork},
		"sim": {images: []string{"id", "parameter", "family", "url", "name"}, types: true, disks: true, spot: true,
			placement: all, network: eitherNetwork},
	}[kind]
	return r, ok
}

// Cloud reports whether a kind of provider has networks, images and machine types of its own.
func Cloud(kind string) bool {
	r, ok := rulesOf(kind)
	return ok && (r.network == cloudNetwork || r.network == eitherNetwork)
}

// provider looks up a provider in the set, then among the existing ones. It returns nil if there is none.
func (s *set) provider(name string) *provisionrv1.Provider {
	if d := s.objects["Provider/"+name]; d != nil {
		return d.object.GetProvider()
	}
	if s.options.Provider != nil {
		return s.options.Provider(name)
	}
	return nil
}

// checkPoolSupport rejects settings that the pool's provider does not support.
func (s *set) checkPoolSupport(d *document, spec *provisionrv1.PoolSpec) {
	name := cmp.Or(spec.GetProvider(), LocalName)
	p := s.provider(name)
	kind := ProviderKind(p)
	if p == nil && name == LocalName {
		kind = LocalName
	}
	rules, ok := rulesOf(kind)
	if !ok {
		return
	}
	no := func(path, what string) {
		d.complain(path, "remove it, or use another provider", "a provider of kind %s does not support %s", kind, what)
	}
	if rules.sharedKernel && spec.GetSkipInContainers() {
		spec = forContainers(spec)
	}
	h := spec.GetHardware()
	if len(h.GetTypes()) > 0 && !rules.types {
		no("spec.hardware.types", "machine types")
	}
	if len(h.GetDisks()) > 0 && !rules.disks {
		no("spec.hardware.disks", "data disks")
	}
	if h.GetRootDisk() != nil && !rules.disks {
		no("spec.hardware.rootDisk", "root disk options")
	}
	if rules.adopted && spec.GetMachineTtl() != nil {
		no("spec.machineTtl", "automatic replacement")
	}
	if rules.adopted && len(spec.GetJobs().GetDone()) > 0 {
		no("spec.jobs.done", "automatic replacement")
	}
	if rules.adopted && spec.GetScaling() != nil {
		no("spec.scaling", "automatic scaling")
	}
	if spec.GetSpot() != nil && !rules.spot {
		no("spec.spot", "spot capacity")
	}
	if rules.sharedKernel {
		checkSharedKernel(d, spec, kind)
	}
	for _, given := range selectors(spec.GetImage()) {
		switch {
		case slices.Contains(rules.images, given.name):
		case len(rules.images) == 0:
			no("spec.image", "custom images")
		default:
			d.complain("spec.image."+given.name, "set "+oneOf(rules.images), "a provider of kind %s cannot select an image by %s", kind, given.name)
		}
	}
	if i := spec.GetImage(); kind == "aws" && i.GetName() != "" && i.GetOwner() == "" {
		d.complain("spec.image.owner", "self, amazon, or an account ID", "is missing: anybody may publish an image under any name")
	}
	checkPlacement(d, spec.GetPlacement(), kind, rules)
	for i, z := range spec.GetPlacement().GetZones() {
		if region := p.GetSpec().GetAws().GetRegion(); region != "" && p.GetSpec().GetAws().GetEc2().GetUrl() == "" && !strings.HasPrefix(z, region) {
			d.complain(at("spec.placement.zones", i), "for example "+region+"a", "%s is not in the provider's region %s", show(z), region)
		}
		if region := p.GetSpec().GetGce().GetRegion(); region != "" && p.GetSpec().GetGce().GetCompute().GetUrl() == "" && !strings.HasPrefix(z, region+"-") {
			d.complain(at("spec.placement.zones", i), "for example "+region+"-a", "%s is not in the provider's region %s", show(z), region)
		}
	}
}

// checkSharedKernel rejects settings that containers share with their host.
func checkSharedKernel(d *document, spec *provisionrv1.PoolSpec, kind string) {
	shared := func(given bool, path, what string) {
		if given {
			d.complain(path, "use a provider of kind qemu, or a cloud", "machines of a provider of kind %s share %s with their host", kind, what)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(spec.GetSysctl())) {
		shared(!strings.HasPrefix(sysctlPath(name), "net/"), under("spec.sysctl", name), "this kernel parameter")
	}
	shared(len(spec.GetModules()) > 0, "spec.modules", "the kernel's modules")
	shared(spec.GetTransparentHugePages() != "", "spec.transparentHugePages", "this kernel setting")
	shared(spec.GetSwap() != nil, "spec.swap", "swap")
	shared(len(spec.GetFilesystems()) > 0, "spec.filesystems", "the disks")
	shared(spec.GetOsPolicy().GetSelinux() != "", "spec.osPolicy.selinux", "SELinux")
	shared(spec.GetOsPolicy().GetApparmor() != "", "spec.osPolicy.apparmor", "AppArmor")
}

func checkPlacement(d *document, p *provisionrv1.Placement, kind string, rules kindRules) {
	for _, f := range []struct {
		name  string
		given bool
	}{
		{"zones", len(p.GetZones()) > 0}, {"group", p.GetGroup() != ""}, {"publicAddress", p.GetPublicAddress()}, {"ipv6", p.GetIpv6()},
		{"keyPair", p.GetKeyPair() != ""}, {"identity", p.GetIdentity() != ""}, {"publicNetwork", p.GetPublicNetwork() != ""},
		{"spread", p != nil && p.Spread != nil}, {"firewallGroups", len(p.GetFirewallGroups()) > 0}, {"publicAddresses", len(p.GetPublicAddresses()) > 0},
		{"metadataHops", p.GetMetadataHops() > 0},
	} {
		if f.given && !slices.Contains(rules.placement, f.name) {
			d.complain("spec.placement."+f.name, "remove it, or use another provider", "is not supported by a provider of kind %s", kind)
		}
	}
}

// checkNetworkSupport rejects settings that the network's provider does not support.
func (s *set) checkNetworkSupport(d *document, n *provisionrv1.NetworkSpec) {
	p := s.provider(n.GetProvider())
	kind := ProviderKind(p)
	rules, ok := rulesOf(kind)
	if !ok {
		return
	}
	own := rules.network == hostNetwork || rules.network == foreignNetwork
	if n.GetCidr() == "" && own {
		d.complain("spec.cidr", "for example cidr: 10.89.0.0/24", "is missing: only cloud providers can look it up")
	}
	switch rules.network {
	case cloudNetwork:
		if n.GetManaged() {
			d.complain("spec.managed", "remove it", "a provider of kind %s assigns the addresses itself", kind)
		}
	case hostNetwork:
		if !n.GetManaged() {
			d.complain("spec.managed", "set managed: true", "a provider of kind %s needs Provisionr to assign addresses", kind)
		}
		if prefix, err := netip.ParsePrefix(n.GetCidr()); err == nil && prefix.Addr().Is6() {
			d.complain("spec.cidr", "for example 10.89.0.0/24", "a provider of kind %s has IPv4 networks only", kind)
		}
	case foreignNetwork:
		if n.GetManaged() {
			d.complain("spec.managed", "remove it", "adopted machines already have addresses")
		}
	}
	if own && n.GetId() != "" {
		d.complain("spec.id", "remove it", "a provider of kind %s has no networks of its own", kind)
	}
	if own && len(n.GetSubnets()) > 0 {
		d.complain("spec.subnets", "remove it", "a provider of kind %s has no subnets", kind)
	}
}

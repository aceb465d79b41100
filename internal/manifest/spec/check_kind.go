package spec

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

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

// poolProvider is provider, but knows the built-in one even without a cluster.
func (s *set) poolProvider(name string) *provisionrv1.Provider {
	p := s.provider(name)
	if p == nil && name == LocalName {
		p = &provisionrv1.Provider{Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{}}}}
	}
	return p
}

const otherProviderHint = "remove it, or use another provider"

// checkPoolSupport rejects settings that one of the pool's providers does not support.
func (s *set) checkPoolSupport(d *document, spec *provisionrv1.PoolSpec) {
	if s.skipsInContainers(d, spec) {
		spec = forContainers(spec)
	}
	for _, name := range Providers(spec) {
		if p := s.poolProvider(name); Traits(p) != nil {
			checkKindSupport(d, At(spec, name), p)
			checkSettingsSupport(d, origin{spec, name}, p)
		}
	}
}

// checkKindSupport checks the settings that are the same at all providers.
func checkKindSupport(d *document, spec *provisionrv1.PoolSpec, p *provisionrv1.Provider) {
	kind, rules, h := ProviderKind(p), Traits(p), spec.GetHardware()
	no := func(path, what string) {
		d.complain(path, otherProviderHint, "a provider of kind %s does not support %s", kind, what)
	}
	if len(h.GetDisks()) > 0 && !rules.GetDisks() {
		no("spec.hardware.disks", "data disks")
	}
	if h.GetRootDisk() != nil && !rules.GetDisks() {
		no("spec.hardware.rootDisk", "root disk options")
	}
	adopted := rules.GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED
	if !adopted && spec.GetKeepHostname() {
		no("spec.keepHostname", "host names other than those of the slots")
	}
	if adopted && spec.GetMachineTtl() != nil {
		no("spec.machineTtl", "automatic replacement")
	}
	if adopted && len(spec.GetJobs().GetDone()) > 0 {
		no("spec.jobs.done", "automatic replacement")
	}
	if adopted && spec.GetScaling() != nil {
		no("spec.scaling", "automatic scaling")
	}
	if spec.GetBake() && !rules.GetBakes() {
		no("spec.bake", "baked images")
	}
	if rules.GetSharedKernel() {
		checkSharedKernel(d, spec, kind)
	}
}

// checkSettingsSupport checks the settings that can be given per provider.
func checkSettingsSupport(d *document, from origin, p *provisionrv1.Provider) {
	kind, rules, spec := ProviderKind(p), Traits(p), At(from.spec, from.provider)
	no := func(field, poolPath, what string) {
		path, hint := from.of(field, poolPath)
		d.complain(path, hint, "a provider of kind %s does not support %s", kind, what)
	}
	if len(spec.GetLoadBalancers()) > 0 && !rules.GetLoadBalancers() {
		no("loadBalancers", "spec.loadBalancers", "load balancers")
	}
	if len(spec.GetHardware().GetTypes()) > 0 && !rules.GetTypes() {
		no("types", "spec.hardware.types", "machine types")
	}
	if spec.GetSpot() != nil && !rules.GetSpot() {
		no("spot", "spec.spot", "spot capacity")
	}
	image, _ := from.of("image", "spec.image")
	for _, given := range selectors(spec.GetImage()) {
		switch {
		case slices.Contains(rules.GetImages(), given.name):
		case len(rules.GetImages()) == 0:
			no("image", "spec.image", "custom images")
		default:
			d.complain(join(image, given.name), "set "+wording.OneOf(rules.GetImages()), "a provider of kind %s cannot select an image by %s", kind, given.name)
		}
	}
	if i := spec.GetImage(); rules.GetPublicImages() && i.GetName() != "" && i.GetOwner() == "" {
		d.complain(image+".owner", "self, amazon, or an account ID", "is missing: anybody may publish an image under any name")
	}
	checkPlacement(d, from, spec.GetPlacement(), p)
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
	for _, s := range givenFields("spec", spec.ProtoReflect()) {
		shared(s.Shared != "", s.path, s.Shared)
	}
}

func checkPlacement(d *document, from origin, placement *provisionrv1.Placement, p *provisionrv1.Provider) {
	rules, fields := Traits(p), placement.ProtoReflect().Descriptor().Fields()
	path, hint := from.of("placement", "spec.placement")
	for i := range fields.Len() {
		if f := fields.Get(i); placement.ProtoReflect().Has(f) && !slices.Contains(rules.GetPlacement(), f.JSONName()) {
			d.complain(join(path, f.JSONName()), hint, "is not supported by a provider of kind %s", ProviderKind(p))
		}
	}
	prefix := Region(p) + rules.GetZoneSeparator()
	for i, z := range placement.GetZones() {
		if rules.GetRegions() != "" && Region(p) != "" && atVendor(p) && !strings.HasPrefix(z, prefix) {
			d.complain(at(path+".zones", i), "for example "+prefix+"a", "%s is not in the provider's region %s", wording.Show(z), Region(p))
		}
	}
}

// checkNetworkSupport rejects settings that the network's provider does not support.
func (s *set) checkNetworkSupport(d *document, n *provisionrv1.NetworkSpec) {
	p := s.provider(n.GetProvider())
	kind, rules := ProviderKind(p), Traits(p)
	if rules == nil {
		return
	}
	own := !Cloud(p)
	if n.GetCidr() == "" && own {
		d.complain("spec.cidr", "for example cidr: 10.89.0.0/24", "is missing: only cloud providers can look it up")
	}
	switch rules.GetNetworks() {
	case provisionrv1.ProviderTraits_NETWORKS_CLOUD:
		if n.GetManaged() {
			d.complain("spec.managed", "remove it", "a provider of kind %s assigns the addresses itself", kind)
		}
	case provisionrv1.ProviderTraits_NETWORKS_HOST:
		if !n.GetManaged() {
			d.complain("spec.managed", "set managed: true", "a provider of kind %s needs Provisionr to assign addresses", kind)
		}
		if prefix, err := netip.ParsePrefix(n.GetCidr()); err == nil && prefix.Addr().Is6() {
			d.complain("spec.cidr", "for example 10.89.0.0/24", "a provider of kind %s has IPv4 networks only", kind)
		}
	case provisionrv1.ProviderTraits_NETWORKS_ADOPTED:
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

package spec

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// provider looks up a provider among the objects being validated, and then in the cluster. It returns nil if there is none.
func (s *objectSet) provider(name string) *provisionrv1.Provider {
	if d := s.objects["Provider/"+name]; d != nil {
		return d.object.GetProvider()
	}
	if s.options.Provider != nil {
		return s.options.Provider(name)
	}
	return nil
}

// poolProvider is like provider, but also finds the built-in local provider when there is no cluster.
func (s *objectSet) poolProvider(name string) *provisionrv1.Provider {
	p := s.provider(name)
	if p == nil && name == LocalName {
		p = &provisionrv1.Provider{Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{}}}}
	}
	return p
}

const otherProviderHint = "remove it, or use another provider"

// checkPoolSupport rejects settings that one of the pool's providers does not support.
func (s *objectSet) checkPoolSupport(d *document, spec *provisionrv1.PoolSpec) {
	if s.skipsInContainers(d, spec) {
		spec = forContainers(spec)
	}
	for _, name := range Providers(spec) {
		// Traits describes what a kind of provider supports. It is nil if the provider is unknown. At returns the spec with the
		// settings for that provider applied.
		if p := s.poolProvider(name); Traits(p) != nil {
			checkKindSupport(d, At(spec, name), p)
			checkSettingsSupport(d, settingsOrigin{spec, name}, p)
		}
	}
}

// checkKindSupport checks the settings that are the same at all providers.
func checkKindSupport(d *document, spec *provisionrv1.PoolSpec, p *provisionrv1.Provider) {
	kind, traits, h := ProviderKind(p), Traits(p), spec.GetHardware()
	unsupported := func(path, what string) {
		d.addProblem(path, otherProviderHint, "a provider of kind %s does not support %s", kind, what)
	}
	if len(h.GetDisks()) > 0 && !traits.GetDisks() {
		unsupported("spec.hardware.disks", "data disks")
	}
	if h.GetRootDisk() != nil && !traits.GetDisks() {
		unsupported("spec.hardware.rootDisk", "root disk options")
	}
	// A provider of adopted machines manages existing hosts, and cannot create new ones.
	adopted := traits.GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED
	if !adopted && spec.GetKeepHostname() {
		unsupported("spec.keepHostname", "host names other than those of the slots")
	}
	if adopted && spec.GetMachineTtl() != nil {
		unsupported("spec.machineTtl", "automatic replacement")
	}
	if adopted && len(spec.GetJobs().GetDone()) > 0 {
		unsupported("spec.jobs.done", "automatic replacement")
	}
	if adopted && spec.GetScaling() != nil {
		unsupported("spec.scaling", "automatic scaling")
	}
	if spec.GetBake() && !traits.GetBakes() {
		unsupported("spec.bake", "baked images")
	}
	if traits.GetSharedKernel() {
		checkSharedKernel(d, spec, kind)
	}
}

// checkSettingsSupport checks the settings that can be given per provider.
func checkSettingsSupport(d *document, from settingsOrigin, p *provisionrv1.Provider) {
	kind, traits, spec := ProviderKind(p), Traits(p), At(from.spec, from.provider)
	unsupported := func(field, poolPath, what string) {
		path, hint := from.pathOf(field, poolPath)
		d.addProblem(path, hint, "a provider of kind %s does not support %s", kind, what)
	}
	if len(spec.GetLoadBalancers()) > 0 && !traits.GetLoadBalancers() {
		unsupported("loadBalancers", "spec.loadBalancers", "load balancers")
	}
	if len(spec.GetHardware().GetTypes()) > 0 && !traits.GetTypes() {
		unsupported("types", "spec.hardware.types", "machine types")
	}
	if spec.GetSpot() != nil && !traits.GetSpot() {
		unsupported("spot", "spec.spot", "spot capacity")
	}
	image, _ := from.pathOf("image", "spec.image")
	for _, given := range imageSelectors(spec.GetImage()) {
		switch {
		// The provider supports this way of selecting an image.
		case slices.Contains(traits.GetImages(), given.name):
		case len(traits.GetImages()) == 0:
			unsupported("image", "spec.image", "custom images")
		default:
			d.addProblem(join(image, given.name), "set "+wording.OneOf(traits.GetImages()),
				"a provider of kind %s cannot select an image by %s", kind, given.name)
		}
	}
	if i := spec.GetImage(); traits.GetPublicImages() && i.GetName() != "" && i.GetOwner() == "" {
		d.addProblem(image+".owner", "self, amazon, or an account ID", "is missing: anybody may publish an image under any name")
	}
	checkPlacement(d, from, spec.GetPlacement(), p)
}

// checkSharedKernel rejects settings that containers share with their host.
func checkSharedKernel(d *document, spec *provisionrv1.PoolSpec, kind string) {
	shared := func(given bool, path, what string) {
		if given {
			d.addProblem(path, "use a provider of kind qemu, or a cloud", "machines of a provider of kind %s share %s with their host", kind, what)
		}
	}
	// A container has its own network namespace, so it can set the parameters below net.
	for _, name := range slices.Sorted(maps.Keys(spec.GetSysctl())) {
		shared(!strings.HasPrefix(sysctlPath(name), "net/"), keyPath("spec.sysctl", name), "this kernel parameter")
	}
	// Shared, from a field's proto option, names what the field configures if containers share that with their host.
	for _, s := range assumptionFields("spec", spec.ProtoReflect()) {
		shared(s.Shared != "", s.path, s.Shared)
	}
}

func checkPlacement(d *document, from settingsOrigin, placement *provisionrv1.Placement, p *provisionrv1.Provider) {
	traits, fields := Traits(p), placement.ProtoReflect().Descriptor().Fields()
	path, hint := from.pathOf("placement", "spec.placement")
	for i := range fields.Len() {
		if f := fields.Get(i); placement.ProtoReflect().Has(f) && !slices.Contains(traits.GetPlacement(), f.JSONName()) {
			d.addProblem(join(path, f.JSONName()), hint, "is not supported by a provider of kind %s", ProviderKind(p))
		}
	}
	prefix := Region(p) + traits.GetZoneSeparator()
	for i, z := range placement.GetZones() {
		// At the vendor's own cloud, a zone's name starts with its region. A compatible cloud at another endpoint may name zones
		// differently.
		if traits.GetRegions() != "" && Region(p) != "" && usesVendorEndpoint(p) && !strings.HasPrefix(z, prefix) {
			d.addProblem(indexPath(path+".zones", i), "for example "+prefix+"a", "%s is not in the provider's region %s", wording.Show(z), Region(p))
		}
	}
}

// checkNetworkSupport rejects settings that the network's provider does not support.
func (s *objectSet) checkNetworkSupport(d *document, n *provisionrv1.NetworkSpec) {
	p := s.provider(n.GetProvider())
	kind, traits := ProviderKind(p), Traits(p)
	if traits == nil {
		return
	}
	notCloud := !Cloud(p)
	if n.GetCidr() == "" && notCloud {
		d.addProblem("spec.cidr", "for example cidr: 10.89.0.0/24", "is missing: only cloud providers can look it up")
	}
	switch traits.GetNetworks() {
	case provisionrv1.ProviderTraits_NETWORKS_CLOUD:
		if n.GetManaged() {
			d.addProblem("spec.managed", "remove it", "a provider of kind %s assigns the addresses itself", kind)
		}
	case provisionrv1.ProviderTraits_NETWORKS_HOST:
		if !n.GetManaged() {
			d.addProblem("spec.managed", "set managed: true", "a provider of kind %s needs Provisionr to assign addresses", kind)
		}
		if prefix, err := netip.ParsePrefix(n.GetCidr()); err == nil && prefix.Addr().Is6() {
			d.addProblem("spec.cidr", "for example 10.89.0.0/24", "a provider of kind %s has IPv4 networks only", kind)
		}
	case provisionrv1.ProviderTraits_NETWORKS_ADOPTED:
		if n.GetManaged() {
			d.addProblem("spec.managed", "remove it", "adopted machines already have addresses")
		}
	}
	if notCloud && n.GetId() != "" {
		d.addProblem("spec.id", "remove it", "a provider of kind %s has no networks of its own", kind)
	}
	if notCloud && len(n.GetSubnets()) > 0 {
		d.addProblem("spec.subnets", "remove it", "a provider of kind %s has no subnets", kind)
	}
}

package spec

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const perProviderPath = "spec.perProvider"

// checkPlaces checks how a pool names its providers, and the settings for each, whether it is in use or not.
func checkPlaces(d *document, spec *provisionrv1.PoolSpec) {
	if spec.GetProvider() != "" && len(spec.GetProviders()) > 0 {
		d.complain("spec.provider", "remove it, and name it in providers", "cannot be combined with providers")
	}
	if spec.GetProviderPolicy() != "" && len(spec.GetProviders()) == 0 {
		d.complain("spec.providerPolicy", "remove it, or for example providers: [aws, gce]", "requires providers")
	}
	checkBalancers(d, "spec.loadBalancers", spec.GetLoadBalancers())
	for i, name := range spec.GetProviders() {
		checkLabel(d, at(providersPath, i), name, "provider")
	}
	for _, name := range slices.Sorted(maps.Keys(spec.GetPerProvider())) {
		path, own := under(perProviderPath, name), spec.GetPerProvider()[name]
		checkLabel(d, path, name, "provider")
		checkTypes(d, path+".types", own.GetTypes())
		checkWord(d, path+".diskType", own.GetDiskType(), "a type of disk", "for example gp3")
		checkImage(d, path+".image", own.GetImage())
		checkPlacementWords(d, path+".placement", own.GetPlacement())
		checkSpot(d, path+".spot", own.GetSpot())
		checkBalancers(d, path+".loadBalancers", own.GetLoadBalancers())
	}
}

// referToPlaces passes the providers that a pool uses, and their networks, to refer.
func referToPlaces(spec *provisionrv1.PoolSpec, refer func(kind, name, path string)) {
	refer("Provider", spec.GetProvider(), "spec.provider")
	for i, name := range spec.GetProviders() {
		refer("Provider", name, at(providersPath, i))
	}
	for _, name := range Providers(spec) {
		if network := spec.GetPerProvider()[name].GetNetwork(); network != "" {
			refer("Network", network, under(perProviderPath, name)+".network")
		} else {
			refer("Network", spec.GetNetwork(), "spec.network")
		}
	}
}

// providerNames returns, sorted, the providers that exist or are in the set.
func (s *set) providerNames() []string {
	names := slices.Clone(s.options.ProviderNames)
	for _, d := range s.objects {
		if d.object.GetProvider() != nil {
			names = append(names, Name(d.object))
		}
	}
	slices.Sort(names)
	return names
}

// checkSettingsKeys rejects settings for a provider that does not exist, if they seem to be meant for one that has none. Others are
// allowed, so that one manifest serves clusters with different providers.
func (s *set) checkSettingsKeys(d *document, spec *provisionrv1.PoolSpec) {
	if s.options.Known == nil {
		return
	}
	bare := slices.DeleteFunc(slices.Clone(Providers(spec)), func(name string) bool { return spec.GetPerProvider()[name] != nil })
	for _, name := range slices.Sorted(maps.Keys(spec.GetPerProvider())) {
		if s.objects["Provider/"+name] != nil || s.options.Known("Provider", name) {
			continue
		}
		if hint := wording.DidYouMean(name, bare); hint != "" {
			d.complain(under(perProviderPath, name), hint, "there is no Provider %s", wording.Show(name))
		}
	}
}

// origin tells where the settings of a pool's machines at one provider are written.
type origin struct {
	spec     *provisionrv1.PoolSpec
	provider string
}

// of returns the path of a field of ProviderSettings, or else of the pool's own setting. The hint is for a provider that lacks it.
func (o origin) of(field, poolPath string) (path, hint string) {
	own := o.spec.GetPerProvider()[o.provider].ProtoReflect()
	switch {
	case own.Has(own.Descriptor().Fields().ByJSONName(field)):
		return join(under(perProviderPath, o.provider), field), "remove it"
	case len(Providers(o.spec)) > 1 || len(o.spec.GetPerProvider()) > 0:
		return poolPath, "move it to perProvider, for the providers other than " + o.provider
	}
	return poolPath, otherProviderHint
}

// skipsInContainers reports whether a pool's settings that containers cannot have are ignored. A pool has one set of assumptions, so
// they are not if it also has machines that could have them.
func (s *set) skipsInContainers(d *document, spec *provisionrv1.PoolSpec) bool {
	if !spec.GetSkipInContainers() {
		return false
	}
	var containers, machines string
	for _, name := range Providers(spec) {
		switch rules := Traits(s.poolProvider(name)); {
		case rules.GetSharedKernel():
			containers = name
		case rules != nil:
			machines = name
		}
	}
	if containers != "" && machines != "" && !proto.Equal(spec, forContainers(spec)) {
		d.complain("spec.skipInContainers", "use two pools, or remove the settings that containers cannot have",
			"cannot skip settings at provider %s and apply them at %s: all machines of a pool match the same assumptions", containers, machines)
	}
	return containers != ""
}

func checkBalancers(d *document, path string, groups []*provisionrv1.LoadBalancer) {
	for i, group := range groups {
		if GroupIndex(groups, group) < i {
			d.complain(at(path, i), "remove one, or give it another port", "%s is listed twice", wording.Show(group.GetName()))
		}
	}
}

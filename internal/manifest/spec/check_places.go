package spec

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const perProviderPath = "spec.perProvider"

// checkPoolProviders checks a pool's provider, providers and perProvider fields, including the settings for providers that it does not use.
func checkPoolProviders(d *document, spec *provisionrv1.PoolSpec) {
	if spec.GetProvider() != "" && len(spec.GetProviders()) > 0 {
		d.addProblem("spec.provider", "remove it, and name it in providers", "cannot be combined with providers")
	}
	if spec.GetProviderPolicy() != "" && len(spec.GetProviders()) == 0 {
		d.addProblem("spec.providerPolicy", "remove it, or for example providers: [aws, gce]", "requires providers")
	}
	checkBalancers(d, "spec.loadBalancers", spec.GetLoadBalancers())
	for i, name := range spec.GetProviders() {
		checkLabel(d, indexPath(providersPath, i), name, "provider")
	}
	for _, name := range slices.Sorted(maps.Keys(spec.GetPerProvider())) {
		path, settings := keyPath(perProviderPath, name), spec.GetPerProvider()[name]
		checkLabel(d, path, name, "provider")
		checkTypes(d, path+".types", settings.GetTypes())
		checkIdentifier(d, path+".diskType", settings.GetDiskType(), "a type of disk", "for example gp3")
		checkImage(d, path+".image", settings.GetImage())
		checkPlacementNames(d, path+".placement", settings.GetPlacement())
		checkSpot(d, path+".spot", settings.GetSpot())
		checkBalancers(d, path+".loadBalancers", settings.GetLoadBalancers())
	}
}

// referToPlaces calls refer for each provider and network that a pool uses.
func referToPlaces(spec *provisionrv1.PoolSpec, refer func(kind, name, path string)) {
	refer("Provider", spec.GetProvider(), "spec.provider")
	for i, name := range spec.GetProviders() {
		refer("Provider", name, indexPath(providersPath, i))
	}
	for _, name := range Providers(spec) {
		if network := spec.GetPerProvider()[name].GetNetwork(); network != "" {
			refer("Network", network, keyPath(perProviderPath, name)+".network")
		} else {
			refer("Network", spec.GetNetwork(), "spec.network")
		}
	}
}

// providerNames returns, sorted, the providers that exist or are in the set.
func (s *objectSet) providerNames() []string {
	names := slices.Clone(s.options.ProviderNames)
	for _, d := range s.objects {
		if d.object.GetProvider() != nil {
			names = append(names, Name(d.object))
		}
	}
	slices.Sort(names)
	return names
}

// checkSettingsKeys rejects a key of perProvider that names no provider and looks like a misspelling of one of the pool's providers
// without settings. Other unknown keys are allowed, so that one manifest can serve clusters with different providers.
func (s *objectSet) checkSettingsKeys(d *document, spec *provisionrv1.PoolSpec) {
	if s.options.Known == nil {
		return
	}
	withoutSettings := slices.DeleteFunc(slices.Clone(Providers(spec)), func(name string) bool { return spec.GetPerProvider()[name] != nil })
	for _, name := range slices.Sorted(maps.Keys(spec.GetPerProvider())) {
		if s.objects["Provider/"+name] != nil || s.options.Known("Provider", name) {
			continue
		}
		if hint := wording.DidYouMean(name, withoutSettings); hint != "" {
			d.addProblem(keyPath(perProviderPath, name), hint, "there is no Provider %s", wording.Show(name))
		}
	}
}

// settingsOrigin locates the settings that apply at one provider: either under spec.perProvider, or directly in the pool's spec.
type settingsOrigin struct {
	spec     *provisionrv1.PoolSpec
	provider string
}

// pathOf returns the path at which a setting is written: under perProvider if field is set there, and otherwise poolPath. hint says what to
// do if the provider does not support the setting.
func (o settingsOrigin) pathOf(field, poolPath string) (path, hint string) {
	own := o.spec.GetPerProvider()[o.provider].ProtoReflect()
	switch {
	case own.Has(own.Descriptor().Fields().ByJSONName(field)):
		return join(keyPath(perProviderPath, o.provider), field), "remove it"
	case len(Providers(o.spec)) > 1 || len(o.spec.GetPerProvider()) > 0:
		return poolPath, "move it to perProvider, for the providers other than " + o.provider
	}
	return poolPath, otherProviderHint
}

// skipsInContainers reports whether a pool has skipInContainers and uses a container provider, so that settings which containers do not
// support are ignored. It adds a problem if the pool has such settings and also uses virtual machines, because all machines of a pool
// must be configured alike.
func (s *objectSet) skipsInContainers(d *document, spec *provisionrv1.PoolSpec) bool {
	if !spec.GetSkipInContainers() {
		return false
	}
	var containerProvider, vmProvider string
	for _, name := range Providers(spec) {
		switch rules := Traits(s.poolProvider(name)); {
		case rules.GetSharedKernel():
			containerProvider = name
		case rules != nil:
			vmProvider = name
		}
	}
	if containerProvider != "" && vmProvider != "" && !proto.Equal(spec, forContainers(spec)) {
		d.addProblem("spec.skipInContainers", "use two pools, or remove the settings that containers cannot have",
			"cannot skip settings at provider %s and apply them at %s: all machines of a pool match the same assumptions", containerProvider, vmProvider)
	}
	return containerProvider != ""
}

func checkBalancers(d *document, path string, groups []*provisionrv1.LoadBalancer) {
	for i, group := range groups {
		if GroupIndex(groups, group) < i {
			d.addProblem(indexPath(path, i), "remove one, or give it another port", "%s is listed twice", wording.Show(group.GetName()))
		}
	}
}

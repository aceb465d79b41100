package examples

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// FillIn marks the lines whose values are placeholders.
const FillIn = "FILL IN"

const local = "local"

// providerKind describes how to adapt a recipe (an example manifest) to one kind of provider. The Provider and Network objects come from the
// embedded example file with the same name, such as aws.yaml.
type providerKind struct {
	name string
	// placeholders are the fields of its Provider and Network that a user must set or confirm.
	placeholders []string
	// poolLines are the YAML lines that a pool's spec needs on this provider. RELEASE is replaced with the pool's OS release.
	poolLines []string
}

const publicAddress = "placement: {publicAddress: true} # the way out to packages; remove it if the network has another"

var kinds = []providerKind{
	{"qemu", nil, nil},
	{"aws", []string{"aws"}, []string{publicAddress}},
	{"azure", []string{"azure"}, []string{publicAddress}},
	{"gce", []string{"gce"}, []string{publicAddress}},
	{"hetzner", []string{"hetzner"}, []string{publicAddress}},
	{"openstack", []string{"openstack", "id"}, []string{"image: {name: debian-RELEASE-generic} # " + FillIn}},
	{
		"vsphere", []string{"vcenter", "datacenter", "folder", "datastore", "id", "cidr", "dnsServers"},
		[]string{"image: {name: debian-RELEASE-*} # " + FillIn + ": the newest such template"},
	},
	{"libvirt", []string{"uri", "storagePool", "id", "cidr"}, nil},
	{"static", []string{"cidr"}, nil},
}

// Kinds returns the valid values of [Options.Kind]: the providers for which a manifest can be generated without contacting a cluster.
func Kinds() []string {
	names := []string{local}
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// targetProvider is the provider on which a recipe's pools will run. A nil provider leaves the recipe unchanged.
type targetProvider struct {
	provider *provisionrv1.Provider
	// objects is the YAML that defines the provider and its network. It is empty for an existing provider.
	objects   string
	poolLines []string
}

func targetProviderFor(o Options) (targetProvider, error) {
	name := cmp.Or(o.Kind, local)
	if o.Provider != nil || name == local {
		return targetProvider{provider: o.Provider}, nil
	}
	i := slices.IndexFunc(kinds, func(k providerKind) bool { return k.name == name })
	if i < 0 {
		return targetProvider{}, errs.New(errs.NotFound, "there is no provider %q", name).WithHint("the kinds are %s", strings.Join(Kinds(), ", "))
	}
	text := kinds[i].objects()
	parsed, err := spec.Parse(name+".yaml", []byte(text))
	if err != nil {
		return targetProvider{}, err
	}
	return targetProvider{provider: parsed[0].GetProvider(), objects: text, poolLines: kinds[i].poolLines}, nil
}

var (
	nameOfProvider = regexp.MustCompile(`(metadata: \{name|provider): [-a-z0-9]+`)
	// aboutThePool matches the parts of an example's opening comment that describe its pool: the title and the commands.
	aboutThePool = regexp.MustCompile(`(?m)\A# .*\n#\n|^#(   .*)?\n`)
)

// objects returns the YAML of the example's Provider and Network, preceded by the relevant part of its opening comment. Both objects
// are named after the kind, and their placeholder fields are marked with [FillIn].
func (k providerKind) objects() string {
	header, objects := readExample(k.name)
	var b strings.Builder
	if header = aboutThePool.ReplaceAllString(header, ""); header != "" {
		b.WriteString("#\n" + strings.ReplaceAll(header, "docs/", manualURL))
	}
	for line := range strings.Lines(nameOfProvider.ReplaceAllString(objects[0]+separator+objects[1], "$1: "+k.name)) {
		code, comment, commented := strings.Cut(strings.TrimSuffix(line, "\n"), " # ")
		switch {
		case !slices.ContainsFunc(k.placeholders, func(field string) bool { return strings.Contains(code, " "+field+": ") }):
			b.WriteString(line)
		case commented:
			b.WriteString(code + " # " + FillIn + ": " + comment + "\n")
		default:
			b.WriteString(code + " # " + FillIn + "\n")
		}
	}
	return b.String() + separator
}

var (
	providerLine = regexp.MustCompile(`(?m)^  provider: .*\n`)
	osLine       = regexp.MustCompile(`(?m)^  os: .*release: "(\d+)".*\n`)
	// launchSettings matches the settings that need a provider which launches machines.
	launchSettings = regexp.MustCompile(`(?m)^  (hardware|filesystems|machineTtl|scaling):.*\n(    .*\n)*`)
)

// adapt rewrites the YAML of a pool to use the provider. If the provider only adopts existing machines, the launch settings are
// commented out. A pool without an "os" line gets no provider line, because it inherits the provider from the pool that it extends.
func (p targetProvider) adapt(object string) string {
	if p.provider == nil {
		return object
	}
	if spec.Traits(p.provider).GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED {
		object = launchSettings.ReplaceAllStringFunc(object, func(setting string) string {
			return "  # Not for adopted machines:" + strings.ReplaceAll("\n"+setting, "\n  ", "\n  # ")
		})
	}
	object = providerLine.ReplaceAllString(object, "")
	return osLine.ReplaceAllStringFunc(object, func(os string) string {
		lines := slices.Concat([]string{"provider: " + p.provider.GetMetadata().GetName()}, p.poolLines)
		indented := "  " + strings.Join(lines, "\n  ") + "\n"
		release := osLine.FindStringSubmatch(os)[1]
		return strings.ReplaceAll(indented, "RELEASE", release) + os
	})
}

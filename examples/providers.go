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

// A kind is a provider that the file of the same name is an example of.
type kind struct {
	name string
	// placeholders are the fields of its Provider and Network that a user must set or confirm.
	placeholders []string
	// pool are the lines that a pool needs there.
	pool []string
}

const publicAddress = "placement: {publicAddress: true} # the way out to packages; remove it if the network has another"

var kinds = []kind{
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

// Kinds lists the providers that a manifest can be written for without a cluster.
func Kinds() []string {
	names := []string{local}
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}

// A place is where a recipe's pools go.
type place struct {
	provider *provisionrv1.Provider
	// objects create the provider and its network, if they do not exist.
	objects string
	pool    []string
}

func placeFor(o Options) (place, error) {
	name := cmp.Or(o.Kind, local)
	if o.Provider != nil || name == local {
		return place{provider: o.Provider}, nil
	}
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
	if i < 0 {
		return place{}, errs.New(errs.NotFound, "there is no provider %q", name).WithHint("the kinds are %s", strings.Join(Kinds(), ", "))
	}
	text := kinds[i].objects()
	parsed, err := spec.Parse(name+".yaml", []byte(text))
	if err != nil {
		return place{}, err
	}
	return place{provider: parsed[0].GetProvider(), objects: text, pool: kinds[i].pool}, nil
}

var (
	nameOfProvider = regexp.MustCompile(`(metadata: \{name|provider): [-a-z0-9]+`)
	// aboutThePool matches the first and the command lines of an example's opening comment.
	aboutThePool = regexp.MustCompile(`(?m)\A# .*\n#\n|^#(   .*)?\n`)
)

// objects returns the example's Provider and Network, both named after the kind, and what its comment says about them.
func (k kind) objects() string {
	header, objects := read(k.name)
	var b strings.Builder
	if header = aboutThePool.ReplaceAllString(header, ""); header != "" {
		b.WriteString("#\n" + strings.ReplaceAll(header, "docs/", manual))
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
	// launching matches the settings that need a provider which launches machines.
	launching = regexp.MustCompile(`(?m)^  (hardware|filesystems|machineTtl|scaling):.*\n(    .*\n)*`)
)

// adapt moves an object to the place, if it is a pool. A pool without an operating system extends another, and follows it.
func (p place) adapt(object string) string {
	if p.provider == nil {
		return object
	}
	if spec.Traits(p.provider).GetNetworks() == provisionrv1.ProviderTraits_NETWORKS_ADOPTED {
		object = launching.ReplaceAllStringFunc(object, func(setting string) string {
			return "  # Not for adopted machines:" + strings.ReplaceAll("\n"+setting, "\n  ", "\n  # ")
		})
	}
	object = providerLine.ReplaceAllString(object, "")
	return osLine.ReplaceAllStringFunc(object, func(os string) string {
		lines := slices.Concat([]string{"provider: " + p.provider.GetMetadata().GetName()}, p.pool)
		return strings.ReplaceAll("  "+strings.Join(lines, "\n  ")+"\n", "RELEASE", osLine.FindStringSubmatch(os)[1]) + os
	})
}

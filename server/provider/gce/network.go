package gce

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

const (
	// defaultNetwork is the network that a new project has
	// (https://cloud.google.com/vpc/docs/vpc#default-network).
	defaultNetwork = "default"
	// metadataServer serves NTP in every network
	// (https://cloud.google.com/compute/docs/instances/configure-ntp).
	metadataServer = "169.254.169.254"
)

// network is a VPC network with the subnetworks to use in the region, in order.
type network struct {
	*compute.Network
	subnets []*compute.Subnetwork
}

// EnsureNetwork implements provider.Provider. It returns the network's spec with defaults for the CIDR and the NTP servers. It creates
// nothing: the network must exist.
func (p *Provider) EnsureNetwork(ctx context.Context, n *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	cloud, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	found, err := cloud.findNetwork(ctx, n.GetSpec())
	if err != nil {
		return nil, err
	}
	spec := proto.CloneOf(cmp.Or(n.GetSpec(), &provisionrv1.NetworkSpec{}))
	covering, err := found.coveringPrefix()
	if err != nil {
		return nil, err
	}
	if spec.Cidr == "" {
		spec.Cidr = covering.String()
	} else if given, err := netip.ParsePrefix(spec.Cidr); err != nil || !given.Contains(covering.Addr()) || given.Bits() > covering.Bits() {
		return nil, provider.Errorf(provider.Invalid,
			"gce: network %s has range %s in %s, which is not within %s", found.Name, covering, p.region, spec.Cidr)
	}
	if len(spec.NtpServers) == 0 {
		spec.NtpServers = []string{metadataServer}
	}
	return spec, nil
}

// findNetwork looks up a network and its subnetworks in the region.
func (p connected) findNetwork(ctx context.Context, spec *provisionrv1.NetworkSpec) (*network, error) {
	project, name := p.project, cmp.Or(spec.GetId(), defaultNetwork)
	if slices.ContainsFunc(append([]string{name}, spec.GetSubnets()...), func(n string) bool { return strings.HasPrefix(n, "tag:") }) {
		return nil, provider.Errorf(provider.Invalid, "gce: networks are not found by tags: give the names of the network and its subnetworks")
	}
	// A Shared VPC network is in another project, and is given as projects/PROJECT/global/networks/NAME.
	if parts := strings.Split(resourcePath(name), "/"); len(parts) == 5 && parts[0] == "projects" {
		project, name = parts[1], parts[4]
	}
	found, err := p.api.Networks.Get(project, name).Context(ctx).Do()
	if isNotFound(err, name) {
		names, listErr := collectPages(ctx, p.api.Networks.List(project).Pages, func(page *compute.NetworkList) []string {
			return namesOf(page.Items, func(n *compute.Network) string { return n.Name })
		})
		return nil, p.unknownName("network", name, "project "+project, names, listErr)
	}
	if err != nil {
		return nil, p.classify("look for network "+name, err)
	}
	list := p.api.Subnetworks.List(project, p.region).MaxResults(listPageSize)
	all, err := collectPages(ctx, list.Pages, func(page *compute.SubnetworkList) []*compute.Subnetwork { return page.Items })
	if err != nil {
		return nil, p.classify("list the subnetworks of "+p.region, err)
	}
	all = slices.DeleteFunc(all, func(s *compute.Subnetwork) bool {
		// Keep only this network's regular subnetworks. According to the discovery document, both PRIVATE purposes mean regular.
		return resourcePath(s.Network) != resourcePath(found.SelfLink) || !slices.Contains([]string{"", "PRIVATE", "PRIVATE_RFC_1918"}, s.Purpose)
	})
	n := &network{found, all}
	if len(spec.GetSubnets()) > 0 {
		n.subnets = nil
		for _, wanted := range spec.GetSubnets() {
			i := slices.IndexFunc(all, func(s *compute.Subnetwork) bool { return s.Name == baseName(wanted) })
			if i < 0 {
				known := namesOf(all, func(s *compute.Subnetwork) string { return s.Name })
				return nil, p.unknownName("subnetwork", wanted, "network "+name+" in "+p.region, known, nil)
			}
			n.subnets = append(n.subnets, all[i])
		}
	} else if slices.ContainsFunc(all, func(s *compute.Subnetwork) bool { return !ipv6Only(s) }) {
		n.subnets = slices.DeleteFunc(slices.Clone(all), ipv6Only) // IPv6-only subnetworks must be selected explicitly
	}
	if len(n.subnets) == 0 && found.IPv4Range == "" {
		return nil, provider.Errorf(provider.Invalid, "gce: network %s has no subnetwork in %s", name, p.region)
	}
	return n, nil
}

// ipv6Only reports whether machines in a subnetwork have IPv6 addresses alone.
func ipv6Only(s *compute.Subnetwork) bool { return s.StackType == "IPV6_ONLY" }

// coveringPrefix returns the smallest prefix that contains all subnetworks, or the range of a legacy network. IPv4 is preferred.
func (n *network) coveringPrefix() (netip.Prefix, error) {
	var all netip.Prefix
	ranges := []string{n.IPv4Range}
	if len(n.subnets) > 0 {
		ranges = namesOf(slices.DeleteFunc(slices.Clone(n.subnets), ipv6Only), func(s *compute.Subnetwork) string { return s.IpCidrRange })
		if len(ranges) == 0 {
			ranges = namesOf(n.subnets, func(s *compute.Subnetwork) string {
				return cmp.Or(s.InternalIpv6Prefix, s.ExternalIpv6Prefix, s.Ipv6CidrRange)
			})
		}
	}
	for _, text := range ranges {
		r, err := netip.ParsePrefix(text)
		if err != nil {
			return netip.Prefix{}, provider.Errorf(provider.Unknown, "gce: network %s has range %q: %w", n.Name, text, err)
		}
		if !all.IsValid() {
			all = r.Masked()
		}
		for !all.Contains(r.Addr()) || all.Bits() > r.Bits() {
			all = netip.PrefixFrom(all.Addr(), all.Bits()-1).Masked()
		}
	}
	return all, nil
}

// unknownName returns the Invalid error for a name that does not exist, with suggestions. err is the error of listing the candidates.
func (p *Provider) unknownName(what, name, where string, names []string, err error) error {
	if err != nil {
		return p.classify("list alternatives to "+what+" "+name, err)
	}
	return provider.Errorf(provider.Invalid, "gce: there is no %s %s in %s%s", what, name, where, provider.Suggest(baseName(name), names))
}

// maxPages bounds a list at 100,000 items.
const maxPages = 200

// collectPages returns the items of all pages. pages is the Pages method of a list call.
func collectPages[P, T any](ctx context.Context, pages func(context.Context, func(P) error) error, items func(P) []T) ([]T, error) {
	var all []T
	n := 0
	err := pages(ctx, func(page P) error {
		if n++; n > maxPages {
			return provider.Errorf(provider.Unknown, "gce: a list has more than %d pages", maxPages)
		}
		all = append(all, items(page)...)
		return nil
	})
	return all, err
}

func namesOf[T any](all []T, name func(T) string) []string {
	names := make([]string, len(all))
	for i, x := range all {
		names[i] = name(x)
	}
	return names
}

package openstack

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/external"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/networks"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/subnets"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// EnsureNetwork implements provider.Provider. It creates nothing, and fills in the ids, range, gateway and name servers of the
// existing network.
func (p *Provider) EnsureNetwork(ctx context.Context, network *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	s, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	found, err := s.findNetwork(ctx, network.GetSpec())
	if err != nil {
		return nil, err
	}
	foreign := found.owner != "" && s.project != "" && found.owner != s.project
	if network.GetSpec().GetManaged() && foreign && !s.admin {
		return nil, provider.Errorf(provider.Invalid, "openstack: network %s belongs to another project, which alone chooses addresses in it: "+
			"remove managed from Network %s, or use a network of this project", found.name, network.GetMetadata().GetName())
	}
	return completeSpec(network.GetSpec(), found)
}

// resolvedNetwork is a Neutron network with the subnets that machines may use, in order of preference.
type resolvedNetwork struct {
	id, name string
	owner    string // id of its project
	external bool
	subnets  []subnets.Subnet
}

// firstSubnet returns the first subnet of an IP version (4 or 6), or nil.
func (n resolvedNetwork) firstSubnet(version int) *subnets.Subnet {
	i := slices.IndexFunc(n.subnets, func(s subnets.Subnet) bool { return s.IPVersion == version })
	if i < 0 {
		return nil
	}
	return &n.subnets[i]
}

// primary returns the subnet of the machines' primary addresses. It prefers IPv4.
func (n resolvedNetwork) primary() *subnets.Subnet {
	return cmp.Or(n.firstSubnet(4), n.firstSubnet(6))
}

type neutronNetwork struct {
	networks.Network
	external.NetworkExternalExt
}

func (s *session) networks(ctx context.Context) ([]neutronNetwork, error) {
	page, err := networks.List(s.network, networks.ListOpts{}).AllPages(ctx)
	if err != nil {
		return nil, classify(err, "listing networks")
	}
	var all []neutronNetwork
	err = networks.ExtractNetworksInto(page, &all)
	return all, classify(err, "listing networks")
}

// findNetwork looks up the network and subnets of a specification.
func (s *session) findNetwork(ctx context.Context, spec *provisionrv1.NetworkSpec) (resolvedNetwork, error) {
	all, err := s.networks(ctx)
	if err != nil {
		return resolvedNetwork{}, err
	}
	wanted := spec.GetId()
	if tagged, ok, err := withTag("network", wanted, all, func(n neutronNetwork) []string { return n.Tags }); err != nil {
		return resolvedNetwork{}, err
	} else if ok {
		// With an empty name, choose requires exactly one of the tagged networks to be internal.
		all, wanted = tagged, ""
	}
	chosen, err := choose("network", wanted, all,
		func(n neutronNetwork) (string, string) { return n.ID, n.Name }, func(n neutronNetwork) bool { return !n.External })
	if err != nil {
		return resolvedNetwork{}, err
	}
	allSubnets, err := allPages(ctx, subnets.List(s.network, subnets.ListOpts{NetworkID: chosen.ID}), subnets.ExtractSubnets)
	if err != nil {
		return resolvedNetwork{}, classify(err, "listing subnets")
	}
	slices.SortFunc(allSubnets, func(a, b subnets.Subnet) int {
		return cmp.Or(cmp.Compare(a.IPVersion, b.IPVersion), a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	found := resolvedNetwork{id: chosen.ID, name: chosen.Name, owner: cmp.Or(chosen.ProjectID, chosen.TenantID), external: chosen.External,
		subnets: allSubnets}
	if len(spec.GetSubnets()) > 0 {
		found.subnets = nil
		for _, want := range spec.GetSubnets() {
			matches, err := chooseAll("subnet of network "+chosen.Name, want, allSubnets,
				func(s subnets.Subnet) (string, string) { return s.ID, s.Name }, func(s subnets.Subnet) []string { return s.Tags })
			if err != nil {
				return resolvedNetwork{}, err
			}
			found.subnets = append(found.subnets, matches...)
		}
	}
	if len(found.subnets) == 0 {
		return resolvedNetwork{}, provider.Errorf(provider.Invalid, "openstack: network %s has no subnet", chosen.Name)
	}
	return found, nil
}

// chooseAll selects resources by tag, or a single one by id or name.
func chooseAll[T any](what, want string, all []T, names func(T) (id, name string), tags func(T) []string) ([]T, error) {
	if found, ok, err := withTag(what, want, all, tags); ok {
		return found, err
	}
	found, err := choose(what, want, all, names, func(T) bool { return true })
	return []T{found}, err
}

// withTag returns the resources that match a selector such as tag:prod. ok is false if want is not a tag selector.
func withTag[T any](what, want string, all []T, tags func(T) []string) (found []T, ok bool, err error) {
	wanted, ok := strings.CutPrefix(want, "tag:")
	if !ok {
		return nil, false, nil
	}
	var known []string
	for _, one := range all {
		known = append(known, tags(one)...)
		if slices.Contains(tags(one), wanted) {
			found = append(found, one)
		}
	}
	if len(found) == 0 {
		return nil, true, provider.Errorf(provider.Invalid, "openstack: no %s has the tag %q%s", what, wanted, hint(wanted, known))
	}
	return found, true, nil
}

// choose selects a resource by id or unique name. If want is empty, it selects the only candidate.
func choose[T any](what, want string, all []T, names func(T) (id, name string), candidate func(T) bool) (T, error) {
	var none T
	var found []T
	var candidateNames []string
	for _, one := range all {
		id, name := names(one)
		switch {
		case want != "" && id == want:
			return one, nil
		case want != "" && name == want, want == "" && candidate(one):
			found = append(found, one)
		}
		if candidate(one) {
			candidateNames = append(candidateNames, cmp.Or(name, id))
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1 && want != "":
		return none, provider.Errorf(provider.Invalid, "openstack: found %d matches for %s %q: give its id", len(found), what, want)
	case len(found) > 1:
		return none, provider.Errorf(provider.Invalid, "openstack: the project has more than one %s: name one of %s",
			what, strings.Join(candidateNames, ", "))
	}
	return none, provider.Errorf(provider.Invalid, "openstack: there is no %s %q%s", what, want, hint(want, candidateNames))
}

// completeSpec fills in a specification's defaults from the subnet and checks its range.
func completeSpec(given *provisionrv1.NetworkSpec, found resolvedNetwork) (*provisionrv1.NetworkSpec, error) {
	spec := proto.CloneOf(given)
	subnet := found.primary()
	subnetRange, err := netip.ParsePrefix(subnet.CIDR)
	if err != nil {
		return nil, provider.Errorf(provider.Unknown, "openstack: subnet %s has the range %q", subnet.ID, subnet.CIDR)
	}
	spec.Cidr = cmp.Or(spec.GetCidr(), subnetRange.String())
	specRange, err := netip.ParsePrefix(spec.GetCidr())
	if err != nil || !subnetRange.Contains(specRange.Addr()) || specRange.Bits() < subnetRange.Bits() {
		return nil, provider.Errorf(provider.Invalid, "openstack: the network's cidr %s is not within that of subnet %s, %s",
			spec.GetCidr(), cmp.Or(subnet.Name, subnet.ID), subnetRange)
	}
	spec.Id, spec.Subnets = found.id, nil
	for _, s := range found.subnets {
		spec.Subnets = append(spec.Subnets, s.ID)
	}
	spec.Gateway = cmp.Or(spec.GetGateway(), subnet.GatewayIP)
	if len(spec.GetDnsServers()) == 0 {
		spec.DnsServers = subnet.DNSNameservers
	}
	return spec, nil
}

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
	return complete(network.GetSpec(), found)
}

// attached is a network with the subnets to use, in order.
type attached struct {
	id, name string
	owner    string // id of its project
	external bool
	subnets  []subnets.Subnet
}

// of returns the first subnet of an IP version.
func (a attached) of(version int) *subnets.Subnet {
	i := slices.IndexFunc(a.subnets, func(s subnets.Subnet) bool { return s.IPVersion == version })
	if i < 0 {
		return nil
	}
	return &a.subnets[i]
}

// primary is the subnet that the machines' addresses are in.
func (a attached) primary() *subnets.Subnet {
	return cmp.Or(a.of(4), a.of(6))
}

type anyNetwork struct {
	networks.Network
	external.NetworkExternalExt
}

func (s *session) networks(ctx context.Context) ([]anyNetwork, error) {
	page, err := networks.List(s.network, networks.ListOpts{}).AllPages(ctx)
	if err != nil {
		return nil, fail(err, "listing networks")
	}
	var all []anyNetwork
	err = networks.ExtractNetworksInto(page, &all)
	return all, fail(err, "listing networks")
}

// findNetwork looks up the network and subnets of a specification.
func (s *session) findNetwork(ctx context.Context, spec *provisionrv1.NetworkSpec) (attached, error) {
	all, err := s.networks(ctx)
	if err != nil {
		return attached{}, err
	}
	wanted := spec.GetId()
	if some, ok, err := withTag("network", wanted, all, func(n anyNetwork) []string { return n.Tags }); err != nil {
		return attached{}, err
	} else if ok {
		all, wanted = some, ""
	}
	chosen, err := choose("network", wanted, all,
		func(n anyNetwork) (string, string) { return n.ID, n.Name }, func(n anyNetwork) bool { return !n.External })
	if err != nil {
		return attached{}, err
	}
	there, err := pages(ctx, subnets.List(s.network, subnets.ListOpts{NetworkID: chosen.ID}), subnets.ExtractSubnets)
	if err != nil {
		return attached{}, fail(err, "listing subnets")
	}
	slices.SortFunc(there, func(a, b subnets.Subnet) int {
		return cmp.Or(cmp.Compare(a.IPVersion, b.IPVersion), a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	found := attached{id: chosen.ID, name: chosen.Name, owner: cmp.Or(chosen.ProjectID, chosen.TenantID), external: chosen.External,
		subnets: there}
	if len(spec.GetSubnets()) > 0 {
		found.subnets = nil
		for _, want := range spec.GetSubnets() {
			some, err := chooseAll("subnet of network "+chosen.Name, want, there,
				func(s subnets.Subnet) (string, string) { return s.ID, s.Name }, func(s subnets.Subnet) []string { return s.Tags })
			if err != nil {
				return attached{}, err
			}
			found.subnets = append(found.subnets, some...)
		}
	}
	if len(found.subnets) == 0 {
		return attached{}, provider.Errorf(provider.Invalid, "openstack: network %s has no subnet", chosen.Name)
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
	var others []string
	for _, one := range all {
		id, name := names(one)
		switch {
		case want != "" && id == want:
			return one, nil
		case want != "" && name == want, want == "" && candidate(one):
			found = append(found, one)
		}
		if candidate(one) {
			others = append(others, cmp.Or(name, id))
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1 && want != "":
		return none, provider.Errorf(provider.Invalid, "openstack: found %d matches for %s %q: give its id", len(found), what, want)
	case len(found) > 1:
		return none, provider.Errorf(provider.Invalid, "openstack: the project has more than one %s: name one of %s", what, strings.Join(others, ", "))
	}
	return none, provider.Errorf(provider.Invalid, "openstack: there is no %s %q%s", what, want, hint(want, others))
}

// complete fills in a specification's defaults from the subnet and checks its range.
func complete(given *provisionrv1.NetworkSpec, found attached) (*provisionrv1.NetworkSpec, error) {
	spec := proto.CloneOf(given)
	subnet := found.primary()
	whole, err := netip.ParsePrefix(subnet.CIDR)
	if err != nil {
		return nil, provider.Errorf(provider.Unknown, "openstack: subnet %s has the range %q", subnet.ID, subnet.CIDR)
	}
	spec.Cidr = cmp.Or(spec.GetCidr(), whole.String())
	own, err := netip.ParsePrefix(spec.GetCidr())
	if err != nil || !whole.Contains(own.Addr()) || own.Bits() < whole.Bits() {
		return nil, provider.Errorf(provider.Invalid, "openstack: the network's cidr %s is not within that of subnet %s, %s",
			spec.GetCidr(), cmp.Or(subnet.Name, subnet.ID), whole)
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

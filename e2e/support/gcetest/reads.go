package gcetest

import (
	"fmt"
	"strings"

	"google.golang.org/api/compute/v1"
)

func regionLink(r *compute.Region) string         { return r.SelfLink }
func zoneLink(z *compute.Zone) string             { return z.SelfLink }
func networkLink(n *compute.Network) string       { return n.SelfLink }
func subnetLink(n *compute.Subnetwork) string     { return n.SelfLink }
func imageLink(i *compute.Image) string           { return i.SelfLink }
func typeLink(t *compute.MachineType) string      { return t.SelfLink }
func diskTypeLink(t *compute.DiskType) string     { return t.SelfLink }
func policyLink(p *compute.ResourcePolicy) string { return p.SelfLink }

// get returns the resource whose self link is the request's path.
func get[T any](s *Server, c *call, all []T, linkOf func(T) string) (any, *apiError) {
	link := linkBase + strings.TrimPrefix(c.url, s.model.basePath)
	if x, ok := find(all, link, linkOf); ok {
		return x, nil
	}
	return nil, notFound(link)
}

// listUnderPath lists the resources whose self link begins with the request's path.
func listUnderPath[T any](s *Server, c *call, kind string, all []T, linkOf func(T) string) (any, *apiError) {
	prefix := linkBase + strings.TrimPrefix(c.url, s.model.basePath) + "/"
	var matching []T
	for _, x := range all {
		if strings.HasPrefix(linkOf(x), prefix) {
			matching = append(matching, x)
		}
	}
	return s.list(c, kind, entries(matching, func(T) string { return "" }))
}

func (s *Server) getImage(c *call) (any, *apiError) { return get(s, c, s.images, imageLink) }
func (s *Server) listImages(c *call) (any, *apiError) {
	return listUnderPath(s, c, "imageList", s.images, imageLink)
}

// imageFromFamily returns the newest image of the family that is not deprecated (images.getFromFamily).
func (s *Server) imageFromFamily(c *call) (any, *apiError) {
	var newest *compute.Image
	for _, i := range s.images {
		if i.Family == c.path["family"] && i.Deprecated == nil && strings.HasPrefix(i.SelfLink, linkBase+"projects/"+c.path["project"]+"/") {
			if newest == nil || i.CreationTimestamp > newest.CreationTimestamp {
				newest = i
			}
		}
	}
	if newest == nil {
		return nil, notFound(linkBase + strings.TrimPrefix(c.url, s.model.basePath))
	}
	return newest, nil
}

func (s *Server) getMachineType(c *call) (any, *apiError) {
	link := linkBase + strings.TrimPrefix(c.url, s.model.basePath)
	if t, ok := s.machineType(link); ok {
		return t, nil
	}
	return nil, notFound(link)
}

func (s *Server) listMachineTypes(c *call) (any, *apiError) {
	return listUnderPath(s, c, "machineTypeList", s.machineTypes, typeLink)
}

func (s *Server) listDiskTypes(c *call) (any, *apiError) {
	return listUnderPath(s, c, "diskTypeList", s.diskTypes, diskTypeLink)
}

func (s *Server) listZones(c *call) (any, *apiError) {
	return listUnderPath(s, c, "zoneList", s.zones, zoneLink)
}

func (s *Server) listRegions(c *call) (any, *apiError) {
	return listUnderPath(s, c, "regionList", s.regions, regionLink)
}

func (s *Server) getNetwork(c *call) (any, *apiError) { return get(s, c, s.networks, networkLink) }
func (s *Server) listNetworks(c *call) (any, *apiError) {
	return listUnderPath(s, c, "networkList", s.networks, networkLink)
}

func (s *Server) listSubnetworks(c *call) (any, *apiError) {
	return listUnderPath(s, c, "subnetworkList", s.subnetworks, subnetLink)
}

// getHost implements projects.getXpnHost, which returns the host project of the Shared VPC.
func (s *Server) getHost(*call) (any, *apiError) {
	return &compute.Project{
		Kind: "compute#project", Id: 7, Name: HostProject, SelfLink: linkBase + "projects/" + HostProject, XpnProjectStatus: "HOST",
	}, nil
}

// listAddresses lists the reserved addresses and their users.
func (s *Server) listAddresses(c *call) (any, *apiError) {
	var all []*compute.Address
	for n, address := range reservedAddresses() {
		a := &compute.Address{
			Kind: "compute#address", Id: uint64(n + 1), Name: fmt.Sprintf("fixed-%d", n+1), Address: address, AddressType: "EXTERNAL",
			Status: "RESERVED",
			Region: s.link("regions/" + Region), SelfLink: s.link(fmt.Sprintf("regions/%s/addresses/fixed-%d", Region, n+1)),
			CreationTimestamp: catalogTime,
		}
		if user := s.userOf(address); user != "" {
			a.Status, a.Users = "IN_USE", []string{user}
		}
		all = append(all, a)
	}
	return listUnderPath(s, c, "addressList", all, func(a *compute.Address) string { return a.SelfLink })
}

func reservedAddresses() []string { return []string{Address, "198.51.100.11"} }

// userOf returns the link of the instance that has a public address.
func (s *Server) userOf(address string) string {
	for _, i := range s.byName {
		for _, a := range i.NetworkInterfaces[0].AccessConfigs {
			if a.NatIP == address {
				return i.SelfLink
			}
		}
	}
	return ""
}

func (s *Server) getPolicy(c *call) (any, *apiError) { return get(s, c, s.policies, policyLink) }
func (s *Server) listPolicies(c *call) (any, *apiError) {
	return listUnderPath(s, c, "resourcePolicyList", s.policies, policyLink)
}

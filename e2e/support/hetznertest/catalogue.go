package hetznertest

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

// The IDs of the project's SSH key and placement group.
const keyID, groupID = 11, 12

var locations = []schema.Location{
	{ID: 1, Name: "fsn1", NetworkZone: Region}, {ID: 2, Name: "nbg1", NetworkZone: Region}, {ID: 3, Name: "hel1", NetworkZone: Region},
	{ID: 4, Name: "ash", NetworkZone: "us-east"},
}

// fillCatalogue adds the built-in network, server types and images. The prices are made up.
func (s *Server) fillCatalogue() {
	s.Networks = []schema.Network{{ID: 10, Name: "main", IPRange: "10.0.0.0/16", Subnets: []schema.NetworkSubnet{
		{Type: "cloud", IPRange: "10.0.0.0/20", NetworkZone: Region, Gateway: "10.0.0.1"},
	}}}
	for _, t := range []struct {
		name, architecture  string
		cores, memory, disk int
		price               float64
		locations           int // the type is offered in this many of the first locations
	}{
		{"ccx13", "x86", 2, 8, 80, 0.025, 4}, {"ccx43", "x86", 16, 64, 360, 0.2, 4}, {"cpx22", "x86", 2, 4, 80, 0.012, 3},
		{"cx23", "x86", 2, 4, 40, 0.006, 3}, {"cx33", "x86", 4, 8, 80, 0.01, 3}, {"cx53", "x86", 16, 32, 320, 0.036, 3},
		{"cax11", "arm", 2, 4, 40, 0.007, 2},
	} {
		made := schema.ServerType{
			ID: s.NewID(), Name: t.name, Architecture: t.architecture, Cores: t.cores, Memory: float32(t.memory), Disk: t.disk,
		}
		for _, l := range locations[:t.locations] {
			made.Locations = append(made.Locations, schema.ServerTypeLocation{ID: l.ID, Name: l.Name, Available: true})
			made.Prices = append(made.Prices, schema.PricingServerTypePrice{
				Location: l.Name, PriceHourly: schema.Price{Net: fmt.Sprintf("%.10f", t.price)},
			})
		}
		s.Types = append(s.Types, made)
	}
	for _, name := range []string{"debian-12", "debian-13", "ubuntu-22.04", "ubuntu-24.04", "rocky-9", "rocky-10", "alma-9", "fedora-43"} {
		for _, architecture := range []string{"x86", "arm"} {
			s.Images = append(s.Images, schema.Image{
				ID: s.NewID(), Name: &name, Type: "system", Status: "available", Architecture: architecture, DiskSize: 5,
			})
		}
	}
}

func (s *Server) listLocations(r *http.Request) (any, *apiError) { return paginate(r, locations) }
func (s *Server) listTypes(r *http.Request) (any, *apiError)     { return paginate(r, s.Types) }

func (s *Server) listKeys(r *http.Request) (any, *apiError) {
	return paginate(r, []schema.SSHKey{{ID: keyID, Name: "admin"}})
}

func (s *Server) listGroups(r *http.Request) (any, *apiError) {
	return paginate(r, []schema.PlacementGroup{{ID: groupID, Name: "apart", Type: "spread"}})
}

func (s *Server) listImages(r *http.Request) (any, *apiError) {
	query := r.URL.Query()
	if query.Has("label_selector") {
		return listByLabel(r, s.imagesByID(), func(i *schema.Image) map[string]string { return i.Labels })
	}
	excludes := func(parameter, value string) bool {
		return query.Has(parameter) && !slices.Contains(query[parameter], value)
	}
	return paginate(r, slices.DeleteFunc(slices.Clone(s.Images), func(i schema.Image) bool {
		hidden := i.Deprecation != nil && query.Get("include_deprecated") != "true"
		return hidden || excludes("type", i.Type) || excludes("status", i.Status) || excludes("architecture", i.Architecture)
	}), "type", "status", "architecture", "include_deprecated")
}

func (s *Server) listNetworks(r *http.Request) (any, *apiError) {
	networks := slices.Clone(s.Networks)
	for i, n := range networks {
		networks[i].Servers = slices.Concat(n.Servers, s.members(n.ID))
	}
	return paginate(r, networks)
}

// members returns the servers that were created in a network.
func (s *Server) members(network int64) (ids []int64) {
	for id := range s.Servers {
		if slices.Contains(s.Created[id].Networks, network) {
			ids = append(ids, id)
		}
	}
	return ids
}

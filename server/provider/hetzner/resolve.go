package hetzner

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// The keys of Choice.extra.
const extraKey, extraGroup, extraGateway = "sshKey", "placementGroup", "gateway"

const (
	// maxFirewalls is per server (Hetzner Docs, "Firewalls", limits), and groupSize per placement group ("Placement Groups", limits).
	maxFirewalls, groupSize = 5, 10
	// soldOut is added to the price of a type that is available nowhere, which puts it behind all others.
	soldOut = 1e6
)

// architectures maps GOARCH values to Hetzner's names.
var architectures = map[string]string{"amd64": "x86", "arm64": "arm"}

// imageNames maps distributions to the names of Hetzner's images, which a dash and the release follow.
var imageNames = map[string]string{"debian": "debian", "ubuntu": "ubuntu", "fedora": "fedora", "rocky": "rocky", "almalinux": "alma"}

// Resolve implements provider.Provider. The API does not tell a project's limits, so only a launch finds them.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if err := supported(w); err != nil {
		return nil, err
	}
	zones, err := p.locations(ctx, w.GetPlacement().GetZones())
	if err != nil {
		return nil, err
	}
	n, err := p.network(ctx, w.GetNetwork().GetSpec())
	if err != nil {
		return nil, err
	}
	image, err := p.image(ctx, w)
	if err != nil {
		return nil, err
	}
	offer := &provisionrv1.Offer{}
	common := &provisionrv1.Choice{Image: idText(image.ID), ImageName: imageName(image), Network: idText(n.ID), Extra: map[string]string{}}
	if err := p.place(ctx, w, n, common, offer); err != nil {
		return nil, err
	}
	if err := p.offerTypes(ctx, w, image, zones, common, offer); err != nil {
		return nil, err
	}
	if how, ok := n.routeOut(w); !ok {
		offer.Warnings = append(offer.Warnings, how+": "+routeRemedy)
	}
	if n.members()+int(w.GetCount()) > networkSize {
		offer.Warnings = append(offer.Warnings, fmt.Sprintf("network %s has %d members and takes %d: more machines need another network",
			n.Name, n.members(), networkSize))
	}
	return offer, nil
}

// supported rejects what Hetzner does not have.
func supported(w *provisionrv1.Wish) error {
	h := w.GetHardware()
	switch {
	case w.GetSpot() != nil:
		return invalid("there is no spot capacity: remove spot")
	case proto.Size(h.GetRootDisk()) > 0:
		return invalid("the root disk is part of the server type and has no options: remove hardware.rootDisk")
	case len(h.GetDisks()) > maxVolumes:
		return invalid("a server takes %d volumes, and hardware.disks has %d", maxVolumes, len(h.GetDisks()))
	}
	for i, d := range h.GetDisks() {
		if !proto.Equal(d, &provisionrv1.Disk{SizeGib: d.GetSizeGib(), Keep: d.GetKeep()}) || d.GetSizeGib() > largestVolume {
			return invalid("disk %d can only have keep and a sizeGib up to %d: volumes have no types and no encryption", i+1, largestVolume)
		}
	}
	return nil
}

// locations returns the wanted locations, or else all in the region.
func (p *Provider) locations(ctx context.Context, wanted []string) ([]string, error) {
	all, err := provider.Cached(ctx, &p.cache, "locations", time.Hour, func() ([]schema.Location, error) {
		return list(ctx, p, "locations", nil, func(l schema.Location) int64 { return l.ID })
	})
	if err != nil {
		return nil, err
	}
	var here, regions []string
	for _, l := range all {
		if regions = append(regions, l.NetworkZone); l.NetworkZone == p.region {
			here = append(here, l.Name)
		}
	}
	if len(here) == 0 {
		return nil, invalid("there is no network zone %q%s", p.region, provider.Suggest(p.region, regions))
	}
	return driver.Zones(wanted, here)
}

// image returns the system image or snapshot with the wish's ID, or the newest with its name.
func (p *Provider) image(ctx context.Context, w *provisionrv1.Wish) (found schema.Image, err error) {
	architecture := provider.Architecture(w.GetHardware())
	all, err := provider.Cached(ctx, &p.cache, "images/"+architecture, projectTTL, func() ([]schema.Image, error) {
		return list(ctx, p, "images", url.Values{
			"type": {"system", "snapshot"}, "status": {"available"}, "architecture": {architectures[architecture]}, "include_deprecated": {"true"},
		}, func(i schema.Image) int64 { return i.ID })
	})
	if err != nil {
		return found, err
	}
	id, name := w.GetImage().GetId(), w.GetImage().GetName()
	official := id == "" && name == ""
	if official {
		prefix, ok := imageNames[w.GetOs().GetDistribution()]
		if !ok {
			return found, invalid("there is no public image of %s: set image.name to a snapshot of yours", w.GetOs().GetDistribution())
		}
		name = prefix + "-" + w.GetOs().GetRelease()
	}
	all = slices.DeleteFunc(slices.Clone(all), func(i schema.Image) bool {
		return expired(i.DeprecatableResource) || official && i.Type != "system"
	})
	var names []string
	for _, i := range all {
		if id == idText(i.ID) {
			return i, nil
		}
		names = append(names, imageName(i))
	}
	matches := provider.Glob(name)
	found, ok := driver.NewestImage(all, imageName, func(i schema.Image) bool { return id == "" && matches.MatchString(imageName(i)) },
		func(a, b schema.Image) int { return cmp.Compare(a.ID, b.ID) }) // IDs grow with time.
	if wanted := cmp.Or(id, name); !ok {
		return found, invalid("there is no image %q for %s%s", wanted, architecture, provider.Suggest(wanted, names))
	}
	return found, nil
}

// imageName returns an image's name, or a snapshot's description.
func imageName(i schema.Image) string {
	if i.Name != nil {
		return *i.Name
	}
	return i.Description
}

func expired(r schema.DeprecatableResource) bool {
	return r.Deprecation != nil && time.Now().After(r.Deprecation.UnavailableAfter)
}

// item is an SSH key, a placement group or a firewall.
type item struct {
	ID      int64   `json:"id"`
	Name    string  `json:"name"`
	Labels  labels  `json:"labels"`
	Servers []int64 `json:"servers"`
}

// items returns a collection. The cached one is outdated by another version.
func (p *Provider) items(ctx context.Context, collection string, version uint64) ([]item, error) {
	return provider.Cached(ctx, &p.cache, fmt.Sprint(collection, "/", version), projectTTL, func() ([]item, error) {
		return list(ctx, p, collection, nil, func(i item) int64 { return i.ID })
	})
}

func find(what, name string, all []item) (item, error) {
	found, err := provider.Find(what, name, all, func(i item) []string { return []string{i.Name, idText(i.ID)} })
	if err != nil {
		return found, invalid("%w", err)
	}
	return found, nil
}

// place adds what the wish's placement names to a choice.
func (p *Provider) place(ctx context.Context, w *provisionrv1.Wish, n network, c *provisionrv1.Choice, offer *provisionrv1.Offer) error {
	placement := w.GetPlacement()
	for _, named := range []struct{ what, collection, name, extra string }{
		{"SSH key", "ssh_keys", placement.GetKeyPair(), extraKey},
		{"placement group", "placement_groups", placement.GetGroup(), extraGroup},
	} {
		if named.name == "" {
			continue
		}
		all, err := p.items(ctx, named.collection, 0)
		if err != nil {
			return err
		}
		found, err := find(named.what, named.name, all)
		if err != nil {
			return err
		}
		c.Extra[named.extra] = idText(found.ID)
		if named.extra == extraGroup && len(found.Servers)+int(w.GetCount()) > groupSize {
			offer.Warnings = append(offer.Warnings,
				fmt.Sprintf("placement group %s has %d servers and takes %d", found.Name, len(found.Servers), groupSize))
		}
	}
	if placement.GetKeyPair() == "" {
		offer.Notes = append(offer.Notes,
			"without placement.keyPair, Hetzner mails a root password for each machine, which its first boot removes")
	}
	switch more := placement.GetFirewallGroups(); {
	case len(more) >= maxFirewalls:
		return invalid("a server takes %d firewalls, including its pool's: shorten placement.firewallGroups", maxFirewalls)
	case placement.GetPublicAddress():
		return p.addFirewalls(ctx, w.GetPool(), more, c)
	case len(more) > 0:
		return invalid("firewalls filter only public addresses: set placement.publicAddress, or remove placement.firewallGroups")
	case n.gateway() != "":
		c.Extra[extraGateway] = n.gateway()
	}
	return nil
}

// addFirewalls adds the pool's firewall, which does not exist before the pool is applied, and the named ones.
func (p *Provider) addFirewalls(ctx context.Context, pool string, more []string, c *provisionrv1.Choice) error {
	all, err := p.items(ctx, "firewalls", p.firewallEdits.Load())
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(f item) bool { return p.owns(f.Labels) && f.Labels[provider.TagPool] == pool }); i >= 0 {
		c.Groups = append(c.Groups, idText(all[i].ID))
	}
	for _, name := range more {
		found, err := find("firewall", name, all)
		if err != nil {
			return err
		}
		if !slices.Contains(c.Groups, idText(found.ID)) {
			c.Groups = append(c.Groups, idText(found.ID))
		}
	}
	return nil
}

func (p *Provider) owns(l labels) bool {
	return l[provider.TagCluster] == p.cluster && l[tagRegion] == p.region
}

// offerTypes adds a choice for each suitable type in each location that has it. Those that are sold out come last and not never, because
// that changes by the minute, and a kept disk may allow no other location.
func (p *Provider) offerTypes(
	ctx context.Context, w *provisionrv1.Wish, image schema.Image, zones []string, common *provisionrv1.Choice, offer *provisionrv1.Offer,
) error {
	h := w.GetHardware()
	all, err := provider.Cached(ctx, &p.cache, "types", catalogueTTL, func() ([]schema.ServerType, error) {
		return list(ctx, p, "server_types", nil, func(t schema.ServerType) int64 { return t.ID })
	})
	if err != nil {
		return err
	}
	var catalogue []driver.Type
	sites := map[string][]schema.ServerTypeLocation{}
	for _, t := range all {
		sites[t.Name] = sitesOf(t, zones)
		catalogue = append(catalogue, machineType(t, sites[t.Name], max(int(h.GetDiskGib()), int(math.Ceil(float64(image.DiskSize))))))
	}
	picked, err := driver.PickTypes(catalogue, h)
	if err != nil {
		return invalid("%w", err)
	}
	if w.GetBakes() {
		picked = driver.SmallestDisks(picked)
	}
	var later []*provisionrv1.Choice
	for _, c := range driver.Choices(w, picked, common) {
		if slices.ContainsFunc(sites[c.GetType()], func(l schema.ServerTypeLocation) bool { return l.Name == c.GetZone() && l.Available }) {
			offer.Choices = append(offer.Choices, c)
		} else {
			later = append(later, c)
		}
	}
	if len(offer.Choices) == 0 {
		offer.Warnings = append(offer.Warnings, "all suitable server types are sold out for now: allow more hardware.types or placement.zones")
	}
	offer.Choices = append(offer.Choices, later...)
	if first := picked[0]; len(h.GetTypes()) == 0 && first.Cost < soldOut {
		offer.Notes = append(offer.Notes,
			fmt.Sprintf("%s is the cheapest suitable type in stock, from %.4f an hour before tax", first.Name, first.Cost))
	}
	return nil
}

// sitesOf returns those of the zones in which a type can be ordered, in their order.
func sitesOf(t schema.ServerType, zones []string) (sites []schema.ServerTypeLocation) {
	for _, zone := range zones {
		i := slices.IndexFunc(t.Locations, func(l schema.ServerTypeLocation) bool { return l.Name == zone })
		if i >= 0 && !expired(t.Locations[i].DeprecatableResource) {
			sites = append(sites, t.Locations[i])
		}
	}
	return sites
}

// machineType describes a type for machines in some sites that need a root disk of a size.
func machineType(t schema.ServerType, sites []schema.ServerTypeLocation, disk int) driver.Type {
	m := driver.Type{RootGiB: t.Disk, MachineType: provider.MachineType{
		Name: t.Name, CPUs: uint32(t.Cores), MemoryMiB: uint32(t.Memory * 1024), Architecture: t.Architecture, Cost: 2 * soldOut,
		Special: !slices.ContainsFunc(sites, func(l schema.ServerTypeLocation) bool { return l.Deprecation == nil }),
	}}
	for _, site := range sites {
		m.Places = append(m.Places, driver.Place{Zone: site.Name})
	}
	for goarch, name := range architectures {
		if name == t.Architecture {
			m.Architecture = goarch
		}
	}
	for _, price := range t.Prices {
		i := slices.IndexFunc(sites, func(l schema.ServerTypeLocation) bool { return l.Name == price.Location })
		hourly, err := strconv.ParseFloat(price.PriceHourly.Net, 64)
		if i < 0 || err != nil {
			continue
		}
		if !sites[i].Available {
			hourly += soldOut
		}
		m.Cost = min(m.Cost, hourly)
	}
	switch {
	case len(sites) == 0:
		m.Unfit = "none of the pool's locations has it"
	case t.Disk < disk:
		m.Unfit = fmt.Sprintf("its root disk has %d GB, and the pool or its image needs %d", t.Disk, disk)
	}
	return m
}

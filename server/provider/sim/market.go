package sim

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// place is a zone and a machine type; "" stands for all.
type place struct{ zone, machineType string }

func (p place) contains(choice *provisionrv1.Choice) bool {
	zoneMatches := p.zone == "" || p.zone == choice.GetZone()
	typeMatches := p.machineType == "" || p.machineType == choice.GetType()
	return zoneMatches && typeMatches
}

// catalogue returns all types, smallest first. Cost is the hourly on-demand price.
func catalogue() (all []provider.MachineType) {
	for _, family := range []struct {
		name, architecture string
		price              float64
	}{{"s1", "amd64", 0.024}, {"a1", "arm64", 0.02}} {
		for n, size := range []string{"small", "medium", "large", "xlarge", "2xlarge", "4xlarge"} {
			all = append(all, provider.MachineType{
				Name: family.name + "." + size, Architecture: family.architecture,
				CPUs: 1 << n, MemoryMiB: 2048 << n, Cost: family.price * float64(int(1)<<n),
			})
		}
	}
	return all
}

func zones() []string { return []string{"sim-a", "sim-b", "sim-c"} }

// images returns the names of all images for an architecture.
func images(architecture string) []string {
	var all []string
	for _, release := range []string{"11", "12", "13"} {
		all = append(all, "debian-"+release+"-"+architecture)
	}
	return all
}

// defaultNetwork is the id of the only network, and defaultRange its range.
const defaultNetwork = "default"

var defaultRange = netip.MustParsePrefix("172.31.0.0/16")

// checkNetwork rejects the id of any other network; "" is the default one.
func checkNetwork(id string) error {
	if id != "" && id != defaultNetwork {
		return unknownNameError("network", id, []string{defaultNetwork})
	}
	return nil
}

// unknownNameError returns the Invalid error for a name that does not exist, with suggestions.
func unknownNameError(what, name string, candidates []string) error {
	return provider.Errorf(provider.Invalid, "there is no %s %q%s", what, name, provider.Suggest(name, candidates))
}

// Price returns the hourly price at a given time. Spot prices move from hour to hour, around a third of the price on demand.
func (c *Cloud) Price(zone, machineType string, spot bool, now time.Time) float64 {
	for _, t := range catalogue() {
		if t.Name != machineType {
			continue
		}
		if !spot {
			return t.Cost
		}
		hour := strconv.FormatInt(now.Unix()/3600, 10)
		return t.Cost * (0.2 + 0.25*c.random("price", zone, machineType, hour).Float64())
	}
	return 0
}

// check rejects a choice with an unknown type, zone or group. Type and zone may be empty.
func (c *Cloud) check(choice *provisionrv1.Choice) error {
	known := slices.ContainsFunc(catalogue(), func(t provider.MachineType) bool { return t.Name == choice.GetType() })
	if choice.GetType() != "" && !known {
		return provider.Errorf(provider.Invalid, "there is no machine type %q", choice.GetType())
	}
	if choice.GetZone() != "" && !slices.Contains(zones(), choice.GetZone()) {
		return unknownNameError("zone", choice.GetZone(), zones())
	}
	if provider.IsBaked(choice.GetImage()) {
		if err := c.checkBaked(choice.GetImage(), choice.GetArchitecture()); err != nil {
			return err
		}
	}
	for _, id := range choice.GetGroups() {
		if !c.hasGroup(id) {
			return provider.Errorf(provider.Invalid, "there is no firewall group %q", id)
		}
	}
	return nil
}

// checkCapacity rejects a launch that exceeds the quota, the capacity or its maximum price.
func (c *Cloud) checkCapacity(choice *provisionrv1.Choice) error {
	if c.quota != nil && len(c.instances) >= *c.quota {
		return provider.Errorf(provider.QuotaExceeded, "the account may have %d machines and has %d", *c.quota, len(c.instances))
	}
	for where, limit := range c.capacity {
		if where.contains(choice) && c.count(where) >= limit {
			return provider.Errorf(provider.NoCapacity, "there is no room for a machine of type %q in zone %q", choice.GetType(), choice.GetZone())
		}
	}
	if choice.GetSpot() && choice.GetMaxPrice() != "" {
		maxPrice, err := strconv.ParseFloat(choice.GetMaxPrice(), 64)
		if err != nil {
			return provider.Errorf(provider.Invalid, "cannot use price %q: %w", choice.GetMaxPrice(), err)
		}
		if price := c.Price(choice.GetZone(), choice.GetType(), true, time.Now()); price > maxPrice {
			return provider.Errorf(provider.NoCapacity, "the spot price of %s in %s is %.4f, above %s",
				choice.GetType(), choice.GetZone(), price, choice.GetMaxPrice())
		}
	}
	return nil
}

func (c *Cloud) count(where place) (n int) {
	if where == (place{}) {
		return len(c.instances)
	}
	for _, i := range c.instances {
		if where.contains(i.Request.GetChoice()) {
			n++
		}
	}
	return n
}

// offer returns the choices of type, image and zone that meet a wish, which is a pool's requirements for its machines.
func (c *Cloud) offer(w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	architecture := provider.Architecture(w.GetHardware())
	picked, err := provider.PickTypes(catalogue(), w.GetHardware())
	if err != nil {
		return nil, err
	}
	image, err := c.imageFor(w, architecture)
	if err != nil {
		return nil, err
	}
	allowedZones, err := driver.Zones(w.GetPlacement().GetZones(), zones())
	if err != nil {
		return nil, err
	}
	if err := checkNetwork(w.GetNetwork().GetSpec().GetId()); err != nil {
		return nil, err
	}
	if err := c.checkQuota(w); err != nil {
		return nil, err
	}
	base := &provisionrv1.Choice{Image: image, ImageName: image, Network: defaultNetwork}
	if g := c.groups[groupKey{w.GetClusterId(), w.GetPool()}]; g != nil {
		base.Groups = []string{g.id}
	}
	var places []driver.Place
	for _, zone := range allowedZones {
		places = append(places, driver.Place{Zone: zone, Subnet: defaultNetwork + "-" + zone})
	}
	var types []driver.Type
	for _, t := range picked {
		types = append(types, driver.Type{MachineType: t, Places: places})
	}
	return &provisionrv1.Offer{Choices: driver.Choices(w, types, base)}, nil
}

// SetBuilds replaces the published builds of an image, as its vendor might. ids are the builds' IDs, oldest first. Initially an image
// has one build, whose ID is the image's name.
func (c *Cloud) SetBuilds(image string, ids ...string) {
	c.lock()
	defer c.mu.Unlock()
	c.builds[image] = ids
}

// imageFor returns the ID of the build that a wish names, or of the newest build of the image that it selects.
func (c *Cloud) imageFor(w *provisionrv1.Wish, architecture string) (string, error) {
	all, id := images(architecture), w.GetImage().GetId()
	if provider.IsBaked(id) {
		return id, c.checkBaked(id, architecture)
	}
	wanted := cmp.Or(id, w.GetImage().GetName(), fmt.Sprintf("%s-%s-%s", w.GetOs().GetDistribution(), w.GetOs().GetRelease(), architecture))
	for _, name := range slices.Backward(all) {
		builds, changed := c.builds[name]
		if !changed {
			builds = []string{name}
		}
		if slices.Contains(builds, id) {
			return id, nil
		}
		// An ID must match a build exactly. Only a name is matched as a pattern, against the images that have a build.
		if id != "" || len(builds) == 0 {
			continue
		}
		if ok, err := path.Match(wanted, name); err == nil && ok {
			return builds[len(builds)-1], nil
		}
	}
	return "", unknownNameError("image", wanted, all)
}

// checkQuota returns QuotaExceeded if the machines that the pool still lacks do not fit in the account's quota.
func (c *Cloud) checkQuota(w *provisionrv1.Wish) error {
	if c.quota == nil {
		return nil
	}
	existing := 0
	for _, i := range c.instances {
		if i.Cluster == w.GetClusterId() && i.Request.GetPool() == w.GetPool() {
			existing++
		}
	}
	quota := driver.Quota{Name: "machines", Used: int64(len(c.instances)), Limit: int64(*c.quota), Each: 1}
	if short := driver.Shortage([]driver.Quota{quota}, int64(w.GetCount())-int64(existing)); short != "" {
		return provider.Errorf(provider.QuotaExceeded, "the account may have %d %s", *c.quota, short)
	}
	return nil
}

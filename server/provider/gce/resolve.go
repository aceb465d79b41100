package gce

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// The keys of Choice.extra, through which Resolve passes settings that are specific to Compute Engine to Launch.
const (
	policyExtra      = "resource_policy"     // the placement group's resource policy
	stackExtra       = "stack_type"          // set for IPv6-only subnetworks
	maintenanceExtra = "on_host_maintenance" // set for machine types without live migration
	diskExtra        = "disk_type"           // set if the machine type needs a default disk type other than the API's
	ipv6AccessExtra  = "ipv6_access"         // set if the machine's IPv6 address is public
	startupExtra     = "startup_script"      // the version of the startup script
)

// Resolve implements provider.Provider. It turns a pool's requirements (the wish) into an offer: a list of launch choices, each with an
// image, a machine type, a zone and a subnetwork, in order of preference.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	if w.GetPlacement().GetKeyPair() != "" {
		return nil, provider.Errorf(provider.Invalid, "gce: there are no key pairs here: give ssh keys in the pool's users")
	}
	cloud, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	region, zones, err := cloud.regionAndZones(ctx, w)
	if err != nil {
		return nil, err
	}
	network, err := cloud.findNetwork(ctx, w.GetNetwork().GetSpec())
	if err != nil {
		return nil, err
	}
	image, err := cloud.findImage(ctx, w)
	if err != nil {
		return nil, err
	}
	if err := cloud.checkDisks(ctx, w, image, zones[0]); err != nil {
		return nil, err
	}
	if err := cloud.checkPlacement(ctx, w.GetPlacement()); err != nil {
		return nil, err
	}
	policy, err := cloud.findPlacementPolicy(ctx, w.GetPlacement().GetGroup())
	if err != nil {
		return nil, err
	}
	types, err := cloud.findTypes(ctx, w, zones)
	if err != nil {
		return nil, err
	}
	offer := &provisionrv1.Offer{}
	if len(w.GetHardware().GetTypes()) == 0 {
		offer.Notes = []string{"type " + types[0].Name + ": probably the cheapest that fits, judged by size and family, " +
			"since hardware.types is empty (the Compute Engine API lists no prices)"}
	}
	if w.GetSpot().GetMaxPrice() != "" {
		offer.Warnings = append(offer.Warnings, "Google has no maximum price for spot instances: max_price is ignored")
		w = proto.CloneOf(w)
		w.Spot.MaxPrice = ""
	}
	if proxy, err := url.Parse(w.GetNetwork().GetSpec().GetHttpProxy()); err == nil && proxy.User != nil {
		offer.Warnings = append(offer.Warnings, "the Network's httpProxy has credentials, which anyone who may read an instance "+
			"sees in its startup script: let the proxy admit the machines by address instead")
	}
	var bases []*provisionrv1.Choice
	for _, subnet := range usableSubnets(network, w) {
		bases = append(bases, &provisionrv1.Choice{
			Image: resourcePath(image.SelfLink), ImageName: image.Name,
			Network: resourcePath(network.SelfLink), Subnet: resourcePath(subnet.SelfLink),
			Groups: p.tagsOf(w), Extra: p.commonExtra(w, subnet, policy),
		})
	}
	all := driver.Choices(w, types, bases...)
	if len(all) == 0 {
		return nil, provider.Errorf(provider.Invalid,
			"gce: no subnetwork of network %s in %s has what placement asks for: IPv6, or IPv4 for a public address", network.Name, p.region)
	}
	if offer.Choices, err = cloud.withinQuota(ctx, region, w, image, all); err != nil {
		return nil, err
	}
	if dropped := len(all) - len(offer.Choices); dropped > 0 {
		offer.Warnings = append(offer.Warnings, fmt.Sprintf("the quota of %s does not allow %d of %d choices", p.region, dropped, len(all)))
	}
	offer.Warnings = append(offer.Warnings, cloud.egressWarnings(ctx, w, network)...)
	offer.Choices = driver.Shorten(offer.Choices)
	offer.Misfits = incompatibleDiskTypes(offer.Choices)
	return offer, nil
}

// tagsOf returns the network tags of a pool's machines.
func (p *Provider) tagsOf(w *provisionrv1.Wish) []string {
	return append([]string{poolTag(p.cluster, w.GetPool())}, w.GetPlacement().GetFirewallGroups()...)
}

// usableSubnets returns the subnetworks that a pool can use. They must have IPv6 if the pool requests IPv6, and IPv4 if it sets
// publicAddress or publicAddresses. A legacy network yields one empty subnetwork.
func usableSubnets(n *network, w *provisionrv1.Wish) []*compute.Subnetwork {
	if len(n.subnets) == 0 && !w.GetPlacement().GetIpv6() {
		return []*compute.Subnetwork{{}}
	}
	return slices.DeleteFunc(slices.Clone(n.subnets), func(s *compute.Subnetwork) bool {
		if ipv6Only(s) {
			return wantsPublicIPv4(w)
		}
		return w.GetPlacement().GetIpv6() && s.StackType != "IPV4_IPV6"
	})
}

// commonExtra returns the entries of Choice.extra that do not depend on the machine type.
func (p *Provider) commonExtra(w *provisionrv1.Wish, subnet *compute.Subnetwork, policy string) map[string]string {
	extra := map[string]string{startupExtra: startupVersion}
	if !p.config.Spec.GetAllowProjectSshKeys() {
		extra[blockKeysExtra] = "true"
	}
	if policy != "" {
		extra[policyExtra] = policy
	}
	if ipv6Only(subnet) {
		extra[stackExtra] = subnet.StackType
	}
	if publicIPv6(w, subnet) {
		extra[ipv6AccessExtra] = subnet.Ipv6AccessType
	}
	return extra
}

// regionAndZones returns the region with its current quotas, and the zones to use in order.
func (p connected) regionAndZones(ctx context.Context, w *provisionrv1.Wish) (*compute.Region, []string, error) {
	region, err := p.getRegion(ctx)
	if err != nil {
		return nil, nil, err
	}
	known, err := p.zonesOf(ctx, region)
	if err != nil {
		return nil, nil, err
	}
	if len(known) == 0 {
		return nil, nil, provider.Errorf(provider.Invalid, "gce: region %s has no zones", p.region)
	}
	zones, err := driver.Zones(w.GetPlacement().GetZones(), known)
	return region, zones, err
}

func (p connected) getRegion(ctx context.Context) (*compute.Region, error) {
	region, err := p.api.Regions.Get(p.project, p.region).Context(ctx).Do()
	if isNotFound(err, p.region) {
		names, listErr := collectPages(ctx, p.api.Regions.List(p.project).Pages, func(page *compute.RegionList) []string {
			return namesOf(page.Items, func(r *compute.Region) string { return r.Name })
		})
		return nil, p.unknownName("region", p.region, "project "+p.project, names, listErr)
	}
	if p.unimplemented(ctx, err, "the region is not checked, nor its quotas") {
		return &compute.Region{Name: p.region}, nil
	}
	return region, p.classify("look for region "+p.region, err)
}

// zones returns the names of the region's zones.
func (p connected) zones(ctx context.Context) ([]string, error) {
	return provider.Cached(ctx, &p.cache, "zones", cacheTTL, func() ([]string, error) {
		region, err := p.getRegion(ctx)
		if err != nil {
			return nil, err
		}
		return p.zonesOf(ctx, region)
	})
}

// zonesOf returns a region's zones. If the server omits them, it lists all zones and selects them by name.
func (p connected) zonesOf(ctx context.Context, region *compute.Region) ([]string, error) {
	if len(region.Zones) > 0 {
		return namesOf(region.Zones, baseName), nil
	}
	zones, err := collectPages(ctx, p.api.Zones.List(p.project).MaxResults(listPageSize).Pages, func(page *compute.ZoneList) []*compute.Zone {
		return page.Items
	})
	names := namesOf(zones, func(z *compute.Zone) string { return z.Name })
	names = slices.DeleteFunc(names, func(name string) bool { return !p.inRegion(name) })
	slices.Sort(names)
	return names, p.classify("list zones", err)
}

// maxDiskGiB returns the most GiB that a disk of a type can have ("About Persistent Disk", "About Hyperdisk").
func maxDiskGiB(diskType string) uint32 {
	if diskType == "hyperdisk-throughput" {
		return 32 << 10
	}
	return 64 << 10
}

// checkDisks checks the disks' sizes, types and keys, and that the image fits on the root disk.
func (p connected) checkDisks(ctx context.Context, w *provisionrv1.Wish, image *compute.Image, zone string) error {
	if size := int64(w.GetHardware().GetDiskGib()); size > 0 && size < image.DiskSizeGb {
		return provider.Errorf(provider.Invalid, "gce: a root disk of %d GiB has no room for image %s, which needs %d: raise hardware.diskGib",
			size, image.Name, image.DiskSizeGb)
	}
	for n, d := range provider.AllDisks(w.GetHardware()) {
		field, gib := fmt.Sprintf("hardware.disks[%d].sizeGib", n-1), d.GetSizeGib()
		if n == 0 {
			field, gib = "hardware.diskGib", w.GetHardware().GetDiskGib()
		}
		if most := maxDiskGiB(d.GetType()); gib > most {
			return provider.Errorf(provider.Invalid, "gce: %s: a disk of this type has at most %d GiB, not %d", field, most, gib)
		}
		if err := p.checkKey(d.GetKey()); err != nil {
			return err
		}
		if d.GetType() == "" {
			continue
		}
		known, err := provider.Cached(ctx, &p.cache, "disk types "+zone, cacheTTL, func() ([]string, error) {
			list := p.api.DiskTypes.List(p.project, zone).MaxResults(listPageSize)
			names, err := collectPages(ctx, list.Pages, func(page *compute.DiskTypeList) []string {
				return namesOf(page.Items, func(t *compute.DiskType) string { return t.Name })
			})
			if p.unimplemented(ctx, err, "disk types are not checked") {
				return nil, nil
			}
			return names, p.classify("list the disk types of "+zone, err)
		})
		if err != nil {
			return err
		}
		if len(known) > 0 && !slices.Contains(known, d.GetType()) {
			return provider.Errorf(provider.Invalid, "gce: there is no disk type %s in %s%s",
				d.GetType(), zone, provider.SuggestOrList(d.GetType(), known))
		}
	}
	return nil
}

// findPlacementPolicy returns the path of the resource policy that a placement group refers to by name or URL, or "" if group is "".
func (p connected) findPlacementPolicy(ctx context.Context, group string) (string, error) {
	if group == "" {
		return "", nil
	}
	name := baseName(strings.TrimSuffix(group, "/"))
	found, err := p.api.ResourcePolicies.Get(p.project, p.region, name).Context(ctx).Do()
	if isNotFound(err, name) {
		names, listErr := collectPages(ctx, p.api.ResourcePolicies.List(p.project, p.region).Pages, func(page *compute.ResourcePolicyList) []string {
			return namesOf(page.Items, func(r *compute.ResourcePolicy) string { return r.Name })
		})
		return "", p.unknownName("resource policy", name, "region "+p.region, names, listErr)
	}
	if err != nil {
		return "", p.classify("look for resource policy "+name, err)
	}
	return resourcePath(found.SelfLink), nil
}

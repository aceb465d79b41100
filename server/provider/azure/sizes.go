package azure

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/resourcemanager/compute/armcompute/v9"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// commonSizeName matches the sizes with premium storage in the burstable, general-purpose, memory-optimized and compute-optimized
// families ("Azure virtual machine sizes naming conventions"). It captures the family, the marker of a local disk, and the generation:
// "D", "d" and "5" for Standard_D2ads_v5.
var commonSizeName = regexp.MustCompile(`^Standard_([BDEF])\d+[alpt]*(d?)s_v(\d+)$`)

// size is a VM size of the region.
type size struct {
	name, family string
	// capabilities are keyed by the names that `az vm list-skus` shows.
	capabilities map[string]string
	// zones are the zones in which the subscription may use the size. A size that is not zonal has the single zone "".
	zones []string
}

// sizes returns the region's sizes.
func (p *Provider) sizes(ctx context.Context) ([]size, error) {
	return provider.Cached(ctx, &p.cache, "sizes", cacheTTL, func() (all []size, err error) {
		pager := p.skus.NewListPager(&armcompute.ResourceSKUsClientListOptions{Filter: new("location eq '" + p.region + "'")})
		skus, err := listAllPages(ctx, "VM sizes", pager,
			func(r armcompute.ResourceSKUsClientListResponse) []*armcompute.ResourceSKU { return r.Value })
		if err != nil {
			return nil, err
		}
		for _, sku := range skus {
			if deref(sku.ResourceType) == "virtualMachines" && slices.ContainsFunc(sku.Locations, p.inRegion) {
				all = append(all, newSize(sku))
			}
		}
		if len(all) == 0 {
			return nil, invalid("the subscription has no region %s: `az account list-locations --query [].name` prints the names", p.region)
		}
		return all, nil
	})
}

func newSize(sku armcompute.ResourceSKU) size {
	s := size{name: deref(sku.Name), family: deref(sku.Family), capabilities: map[string]string{}}
	for _, c := range derefAll(sku.Capabilities) {
		s.capabilities[deref(c.Name)] = deref(c.Value)
	}
	for _, info := range derefAll(sku.LocationInfo) {
		s.zones = append(s.zones, derefAll(info.Zones)...)
	}
	if slices.Sort(s.zones); len(s.zones) == 0 {
		s.zones = []string{""}
	}
	for _, r := range derefAll(sku.Restrictions) {
		everywhere := deref(r.Type) == armcompute.ResourceSKURestrictionsTypeLocation
		closed := derefAll(deref(r.RestrictionInfo).Zones)
		s.zones = slices.DeleteFunc(s.zones, func(zone string) bool { return everywhere || slices.Contains(closed, zone) })
	}
	return s
}

// number returns a numeric capability, or 0.
func (s size) number(name string) float64 {
	n, _ := strconv.ParseFloat(s.capabilities[name], 64)
	return n
}

func (s size) has(name string) bool { return strings.EqualFold(s.capabilities[name], "true") }

// zonesFor returns the zones that offer the size and that the pool's requirements (w) allow, in order of preference.
func (s size) zonesFor(w *provisionrv1.Wish) []string {
	if wanted := w.GetPlacement().GetZones(); len(wanted) > 0 {
		return slices.DeleteFunc(slices.Clone(wanted), func(zone string) bool { return !slices.Contains(s.zones, zone) })
	}
	return s.zones
}

// controller returns a disk controller type that both the size and the image support, or "". Both default to SCSI.
func (s size) controller(i image) string {
	sizeTypes := strings.ToUpper(cmp.Or(s.capabilities["DiskControllerTypes"], "SCSI"))
	imageTypes := strings.ToUpper(cmp.Or(i.feature("DiskControllerTypes"), "SCSI"))
	for _, c := range []string{"SCSI", "NVMe"} {
		if upper := strings.ToUpper(c); strings.Contains(sizeTypes, upper) && strings.Contains(imageTypes, upper) {
			return c
		}
	}
	return ""
}

// whyUnsuitable returns the reason why the size cannot meet w with image i, or "" if it can.
func (s size) whyUnsuitable(w *provisionrv1.Wish, i image) string {
	generation, h := cmp.Or(i.HyperVGeneration, "V1"), w.GetHardware()
	switch {
	case len(s.zones) == 0:
		return "Azure does not offer it to this subscription in this region"
	case len(s.zonesFor(w)) == 0:
		return "Azure does not offer it to this subscription in placement.zones"
	case !strings.Contains(cmp.Or(s.capabilities["HyperVGenerations"], "V1"), generation):
		return "it cannot boot an image of Hyper-V generation " + generation
	case s.controller(i) == "" && w.GetBakes():
		return "managed images do not support its disk controller: choose a size with SCSI, or set bake to false for this pool"
	case s.controller(i) == "":
		return "the image does not support its disk controller"
	case int(s.number("MaxDataDiskCount")) < len(h.GetDisks()):
		return fmt.Sprintf("it takes at most %s data disks", s.capabilities["MaxDataDiskCount"])
	case !s.has("PremiumIO") && slices.ContainsFunc(provider.AllDisks(h), func(d *provisionrv1.Disk) bool { return isPremium(diskType(d)) }):
		return "it cannot use premium disks"
	case !s.has("LowPriorityCapable") && w.GetSpot() != nil && !w.GetSpot().GetFallback():
		return "it has no spot capacity"
	}
	return ""
}

// machineType converts the size for provider.PickTypes, which picks a Special type only if the pool names it. Prices are in a separate
// API, so Cost is estimated from CPUs and memory. A local disk adds 10%, and newer generations cost slightly less so that they win
// ties.
func (s size) machineType(w *provisionrv1.Wish, i image) provider.MachineType {
	cpus := cmp.Or(s.number("vCPUsAvailable"), s.number("vCPUs"))
	gib := s.number("MemoryGB")
	t := provider.MachineType{
		Name: s.name, CPUs: uint32(cpus), MemoryMiB: uint32(gib * 1024), Architecture: goArch(s.capabilities["CpuArchitectureType"]),
		Cost: cpus + gib/8, Special: true, Unfit: s.whyUnsuitable(w, i),
	}
	if parts := commonSizeName.FindStringSubmatch(s.name); parts != nil {
		// A pool that sets a CPU count expects full CPUs, not burstable ones. A pool that requests spot machines needs a size that
		// offers them.
		burstable := parts[1] == "B" && w.GetHardware().GetCpus() > 0
		noSpot := w.GetSpot() != nil && !s.has("LowPriorityCapable")
		t.Special = burstable || noSpot
		generation, _ := strconv.Atoi(parts[3])
		t.Cost *= 1 + 0.1*float64(len(parts[2])) - 0.001*float64(generation)
	}
	return t
}

// usage is how much of a quota is used.
type usage struct{ used, limit int64 }

// quotas returns the region's quotas of VMs, by their names in lower case.
func (p *Provider) quotas(ctx context.Context) (map[string]usage, error) {
	all, err := listAllPages(ctx, "quotas", p.usage.NewListPager(p.region, nil),
		func(r armcompute.UsageClientListResponse) []*armcompute.Usage { return r.Value })
	quotas := map[string]usage{}
	for _, u := range all {
		quotas[strings.ToLower(deref(deref(u.Name).Value))] = usage{int64(deref(u.CurrentValue)), deref(u.Limit)}
	}
	return quotas, err
}

// quotaNeeds returns how much one machine of the size uses of each known quota. Spot machines do not use their family's quota ("vCPU
// quotas").
func (s size) quotaNeeds(quotas map[string]usage, spot bool) (all []driver.Quota) {
	add := func(quota string, each int64) {
		if u, ok := quotas[strings.ToLower(quota)]; ok {
			all = append(all, driver.Quota{Name: quota, Used: u.used, Limit: u.limit, Each: each})
		}
	}
	cpus := int64(s.number("vCPUs"))
	if spot {
		add("lowPriorityCores", cpus)
	} else {
		add(s.family, cpus)
		add("cores", cpus)
	}
	add("virtualMachines", 1)
	return all
}

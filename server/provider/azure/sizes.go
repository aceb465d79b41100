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

// general matches the burstable, general, memory and compute families with premium storage, and captures family, local disk and
// generation ("Azure virtual machine sizes naming conventions").
var general = regexp.MustCompile(`^Standard_([BDEF])\d+[alpt]*(d?)s_v(\d+)$`)

// size is a VM size of the region.
type size struct {
	name, family string
	// can has its capabilities by name, as `az vm list-skus` shows them.
	can map[string]string
	// zones are those open to the subscription. A size without any zones has "".
	zones []string
}

// sizes returns the region's sizes.
func (p *Provider) sizes(ctx context.Context) ([]size, error) {
	return provider.Cached(ctx, &p.cache, "sizes", cacheTTL, func() (all []size, err error) {
		pager := p.skus.NewListPager(&armcompute.ResourceSKUsClientListOptions{Filter: new("location eq '" + p.region + "'")})
		skus, err := collect(ctx, "VM sizes", pager,
			func(r armcompute.ResourceSKUsClientListResponse) []*armcompute.ResourceSKU { return r.Value })
		if err != nil {
			return nil, err
		}
		for _, sku := range skus {
			if val(sku.ResourceType) == "virtualMachines" && slices.ContainsFunc(sku.Locations, p.here) {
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
	s := size{name: val(sku.Name), family: val(sku.Family), can: map[string]string{}}
	for _, c := range vals(sku.Capabilities) {
		s.can[val(c.Name)] = val(c.Value)
	}
	for _, info := range vals(sku.LocationInfo) {
		s.zones = append(s.zones, vals(info.Zones)...)
	}
	if slices.Sort(s.zones); len(s.zones) == 0 {
		s.zones = []string{""}
	}
	for _, r := range vals(sku.Restrictions) {
		everywhere, closed := val(r.Type) == armcompute.ResourceSKURestrictionsTypeLocation, vals(val(r.RestrictionInfo).Zones)
		s.zones = slices.DeleteFunc(s.zones, func(zone string) bool { return everywhere || slices.Contains(closed, zone) })
	}
	return s
}

// number returns a numeric capability, or 0.
func (s size) number(name string) float64 {
	n, _ := strconv.ParseFloat(s.can[name], 64)
	return n
}

func (s size) has(name string) bool { return strings.EqualFold(s.can[name], "true") }

// zonesFor returns the zones in which a wish can have the size, in order.
func (s size) zonesFor(w *provisionrv1.Wish) []string {
	if wanted := w.GetPlacement().GetZones(); len(wanted) > 0 {
		return slices.DeleteFunc(slices.Clone(wanted), func(zone string) bool { return !slices.Contains(s.zones, zone) })
	}
	return s.zones
}

// controller returns a type of disk controller that both the size and an image support, or "". Either has SCSI unless it says otherwise.
func (s size) controller(i image) string {
	own, its := cmp.Or(s.can["DiskControllerTypes"], "SCSI"), cmp.Or(i.feature("DiskControllerTypes"), "SCSI")
	for _, c := range []string{"SCSI", "NVMe"} {
		if strings.Contains(strings.ToUpper(own), strings.ToUpper(c)) && strings.Contains(strings.ToUpper(its), strings.ToUpper(c)) {
			return c
		}
	}
	return ""
}

// unfit says why the size does not suit a wish with an image, or returns "".
func (s size) unfit(w *provisionrv1.Wish, i image) string {
	generation, h := cmp.Or(i.HyperVGeneration, "V1"), w.GetHardware()
	switch {
	case len(s.zones) == 0:
		return "Azure does not offer it to this subscription in this region"
	case len(s.zonesFor(w)) == 0:
		return "Azure does not offer it to this subscription in placement.zones"
	case !strings.Contains(cmp.Or(s.can["HyperVGenerations"], "V1"), generation):
		return "it cannot boot an image of Hyper-V generation " + generation
	case s.controller(i) == "" && w.GetBakes():
		return "managed images do not support its disk controller: choose a size with SCSI, or set bake to false for this pool"
	case s.controller(i) == "":
		return "the image does not support its disk controller"
	case int(s.number("MaxDataDiskCount")) < len(h.GetDisks()):
		return fmt.Sprintf("it takes at most %s data disks", s.can["MaxDataDiskCount"])
	case !s.has("PremiumIO") && slices.ContainsFunc(provider.AllDisks(h), func(d *provisionrv1.Disk) bool { return premium(diskType(d)) }):
		return "it cannot use premium disks"
	case !s.has("LowPriorityCapable") && w.GetSpot() != nil && !w.GetSpot().GetFallback():
		return "it has no spot capacity"
	}
	return ""
}

// machineType describes the size for a wish. Prices are in another API, so the cost is the size, and then the age.
func (s size) machineType(w *provisionrv1.Wish, i image) provider.MachineType {
	cpus, gib := cmp.Or(s.number("vCPUsAvailable"), s.number("vCPUs")), s.number("MemoryGB")
	t := provider.MachineType{
		Name: s.name, CPUs: uint32(cpus), MemoryMiB: uint32(gib * 1024), Architecture: goArch(s.can["CpuArchitectureType"]),
		Cost: cpus + gib/8, Special: true, Unfit: s.unfit(w, i),
	}
	if parts := general.FindStringSubmatch(s.name); parts != nil {
		// A pool that counts its processors wants all of their time, and one that asks for spot capacity wants a size that has some.
		burstable, noSpot := parts[1] == "B" && w.GetHardware().GetCpus() > 0, w.GetSpot() != nil && !s.has("LowPriorityCapable")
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
	all, err := collect(ctx, "quotas", p.usage.NewListPager(p.region, nil),
		func(r armcompute.UsageClientListResponse) []*armcompute.Usage { return r.Value })
	quotas := map[string]usage{}
	for _, u := range all {
		quotas[strings.ToLower(val(val(u.Name).Value))] = usage{int64(val(u.CurrentValue)), val(u.Limit)}
	}
	return quotas, err
}

// needs returns what a machine of the size takes of the known quotas. Spot machines count towards no family ("vCPU quotas").
func (s size) needs(quotas map[string]usage, spot bool) (all []driver.Quota) {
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

package gce

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// families lists the general-purpose machine families, cheapest first
// (https://cloud.google.com/compute/docs/general-purpose-machines).
var families = map[string][]string{
	"amd64": {"e2", "n4", "n4d", "n2d", "n2", "t2d", "c4d", "c4", "c3d", "c3", "n1"},
	"arm64": {"n4a", "c4a", "t2a"},
}

// plain matches types without accelerators or local disks, whose price depends only on processors and memory.
var plain = regexp.MustCompile(`^([a-z0-9]+)-(micro|small|medium|(standard|highmem|highcpu)-[0-9]+)$`)

type typesByName = map[string]*compute.MachineType

// types of a zone.
func (p connected) types(ctx context.Context, zone string) (typesByName, error) {
	return provider.Cached(ctx, &p.cache, "types "+zone, cacheTTL, func() (typesByName, error) {
		all, err := collect(ctx, p.api.MachineTypes.List(p.project, zone).MaxResults(listPage).Pages, func(page *compute.MachineTypeList) []*compute.MachineType {
			return page.Items
		})
		if err != nil {
			return nil, p.classify("list the machine types of "+zone, err)
		}
		types := typesByName{}
		for _, t := range all {
			if t.Deprecated == nil || t.Deprecated.State == "DEPRECATED" || t.Deprecated.State == "" {
				types[t.Name] = t
			}
		}
		return types, nil
	})
}

// cannotMigrate reports whether a type lacks live migration, so that host maintenance restarts its machines
// (https://cloud.google.com/compute/docs/instances/live-migration-process, limitations).
func cannotMigrate(t *compute.MachineType) bool {
	disks := val(t.BundledLocalSsds).PartitionCount
	return len(t.Accelerators) > 0 || strings.HasSuffix(t.Name, "-metal") || strings.HasPrefix(t.Name, "h4d-") ||
		strings.HasPrefix(t.Name, "z3-") && disks > 6 || strings.HasPrefix(t.Name, "z4") && disks > 14 // of 3,000 GiB each
}

// series reads the generation of a machine series, as 4 of n4-standard-2 and c4a-highcpu-8.
var series = regexp.MustCompile(`^[a-z]+([0-9]+)`)

// defaultDiskType returns the default disk type of a machine type, or "" for the API's default, pd-standard. The third generation does
// not support pd-standard, and later ones support only Hyperdisk (https://cloud.google.com/compute/docs/general-purpose-machines,
// supported disk types of each series).
func defaultDiskType(machineType string) string {
	generation := 0
	if m := series.FindStringSubmatch(machineType); m != nil {
		generation, _ = strconv.Atoi(m[1])
	}
	switch {
	case generation > 3:
		return "hyperdisk-balanced"
	case generation == 3 || strings.HasPrefix(machineType, "g2-"):
		return "pd-balanced"
	}
	return ""
}

// diskTypes are the types that a zonal disk can have.
var diskTypes = []string{
	"pd-standard", "pd-balanced", "pd-ssd", "pd-extreme", "hyperdisk-balanced", "hyperdisk-extreme", "hyperdisk-throughput", "hyperdisk-ml",
}

// cannotAttach reports whether machines of a type are known not to take disks of a type. E2 takes no Hyperdisk, and the other general
// series before the third no Hyperdisk Balanced (https://cloud.google.com/compute/docs/disks/hyperdisks, machine series support).
func cannotAttach(machineType, diskType string) bool {
	family, _, _ := strings.Cut(machineType, "-")
	switch usual := defaultDiskType(machineType); {
	case strings.HasPrefix(diskType, "pd-"):
		return usual == "hyperdisk-balanced" || usual != "" && diskType == "pd-standard"
	case family == "e2":
		return strings.HasPrefix(diskType, "hyperdisk-")
	}
	return diskType == "hyperdisk-balanced" && slices.Contains([]string{"n1", "custom", "n2", "n2d", "t2a", "t2d"}, family)
}

// misfits lists the disk types that the choices cannot attach. A slot's disk has the default type of the machine that it was made for.
func misfits(choices []*provisionrv1.Choice) (all []*provisionrv1.Misfit) {
	for _, machineType := range slices.Compact(slices.Sorted(slices.Values(namesOf(choices, (*provisionrv1.Choice).GetType)))) {
		for _, diskType := range diskTypes {
			if cannotAttach(machineType, diskType) {
				all = append(all, &provisionrv1.Misfit{Type: machineType, DiskType: diskType})
			}
		}
	}
	return all
}

// hardware returns the types for a wish, in order of preference.
func (p connected) hardware(ctx context.Context, w *provisionrv1.Wish, zones []string) ([]driver.Type, error) {
	all, sites := typesByName{}, map[string][]string{}
	for _, zone := range zones {
		types, err := p.typesWith(ctx, zone, w.GetHardware().GetTypes())
		if err != nil {
			return nil, err
		}
		for name, t := range types {
			all[name], sites[name] = t, append(sites[name], zone)
		}
	}
	var general, catalogue []driver.Type
	for name, info := range all {
		t := typeOf(name, info, w)
		t.Places = driver.Places(sites[name])
		// A pool that counts its processors wants all of their time.
		shared := info.IsSharedCpu && w.GetHardware().GetCpus() > 0
		if !shared && familyRank(name, w) >= 0 && !strings.HasPrefix(name, "n1-") {
			general = append(general, t)
		}
		t.Special = t.Special || info.IsSharedCpu
		catalogue = append(catalogue, t)
	}
	if picked, err := driver.PickTypes(general, w.GetHardware()); err == nil {
		return picked, nil
	}
	return driver.PickTypes(catalogue, w.GetHardware())
}

// typesWith returns the types of a zone with the custom ones among names, which are not listed.
func (p connected) typesWith(ctx context.Context, zone string, names []string) (typesByName, error) {
	listed, err := p.types(ctx, zone)
	if err != nil {
		return nil, err
	}
	all := maps.Clone(listed)
	for _, name := range names {
		if all[name] != nil || !strings.Contains(name, "custom-") {
			continue
		}
		t, err := provider.Cached(ctx, &p.cache, "type "+zone+" "+name, cacheTTL, func() (*compute.MachineType, error) {
			t, err := p.api.MachineTypes.Get(p.project, zone, name).Context(ctx).Do()
			if absent(err, name) {
				return nil, nil
			}
			return t, p.classify("look for machine type "+name, err)
		})
		if err != nil {
			return nil, err
		}
		if t != nil {
			all[name] = t
		}
	}
	return all, nil
}

// familyRank returns the position of a plain type's family in families, or -1.
func familyRank(name string, w *provisionrv1.Wish) int {
	if m := plain.FindStringSubmatch(name); m != nil {
		return slices.Index(families[architectureOf(w)], m[1])
	}
	return -1
}

// typeOf describes a type for a wish.
func typeOf(name string, info *compute.MachineType, w *provisionrv1.Wish) driver.Type {
	t := driver.Type{
		MachineType: provider.MachineType{Name: name, CPUs: uint32(info.GuestCpus), MemoryMiB: uint32(info.MemoryMb)},
		ID:          info.Name,
		Rank:        []float64{driver.LastIf(!info.IsSharedCpu), price(info), float64(familyRank(name, w))},
		Extra:       map[string]string{},
	}
	// A type without an architecture is probably amd64, but a pool that names it is believed.
	t.Architecture = cmp.Or(goArch(info.Architecture), architectureOf(w))
	doubtful := goArch(info.Architecture) == "" && t.Architecture != "amd64"
	t.Special = doubtful || info.MemoryMb < leastMemory(w.GetOs()) || len(info.Accelerators) > 0 || info.Deprecated != nil
	for _, d := range provider.AllDisks(w.GetHardware()) {
		if cannotAttach(name, d.GetType()) {
			t.Unfit = "it does not support disks of type " + d.GetType() + ": use " + cmp.Or(defaultDiskType(name), "pd-balanced")
		}
	}
	if cannotMigrate(info) {
		t.Extra[maintenanceExtra] = "TERMINATE"
	}
	if usual := defaultDiskType(name); usual != "" {
		t.Extra[diskExtra] = usual
	}
	return t
}

// price estimates a type's price relative to one GiB of memory: a processor costs about 7.5 in all families, and e2 is a quarter
// cheaper than the others (https://cloud.google.com/compute/vm-instance-pricing). The API itself has no prices.
func price(t *compute.MachineType) float64 {
	sum := 7.5*float64(t.GuestCpus) + float64(t.MemoryMb)/1024
	if strings.HasPrefix(t.Name, "e2-") {
		return 0.75 * sum
	}
	return sum
}

// leastMemory returns the MiB that a system needs. RHEL asks for 1.5 GiB (its installation guide, "System requirements").
func leastMemory(os *provisionrv1.OperatingSystem) int64 {
	if slices.Contains([]string{"rhel", "rocky", "almalinux"}, os.GetDistribution()) {
		return 1536
	}
	return 1024
}

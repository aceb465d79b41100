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

// plainType matches types without accelerators or local disks, whose price depends only on processors and memory.
var plainType = regexp.MustCompile(`^([a-z0-9]+)-(micro|small|medium|(standard|highmem|highcpu)-[0-9]+)$`)

type typesByName = map[string]*compute.MachineType

// zoneTypes returns the usable machine types of a zone.
func (p connected) zoneTypes(ctx context.Context, zone string) (typesByName, error) {
	return provider.Cached(ctx, &p.cache, "types "+zone, cacheTTL, func() (typesByName, error) {
		list := p.api.MachineTypes.List(p.project, zone).MaxResults(listPageSize)
		all, err := collectPages(ctx, list.Pages, func(page *compute.MachineTypeList) []*compute.MachineType { return page.Items })
		if err != nil {
			return nil, p.classify("list the machine types of "+zone, err)
		}
		types := typesByName{}
		for _, t := range all {
			// A DEPRECATED type can still be used, unlike an OBSOLETE or DELETED one.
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
	if len(t.Accelerators) > 0 || strings.HasSuffix(t.Name, "-metal") || strings.HasPrefix(t.Name, "h4d-") {
		return true
	}
	localSSDs := valueOrZero(t.BundledLocalSsds).PartitionCount // of 3,000 GiB each
	largeZ3 := strings.HasPrefix(t.Name, "z3-") && localSSDs > 6
	largeZ4 := strings.HasPrefix(t.Name, "z4") && localSSDs > 14
	return largeZ3 || largeZ4
}

// seriesGeneration captures the generation of a machine series, such as the 4 in n4-standard-2 and c4a-highcpu-8.
var seriesGeneration = regexp.MustCompile(`^[a-z]+([0-9]+)`)

// defaultDiskType returns the default disk type of a machine type, or "" for the API's default, pd-standard. The third generation does
// not support pd-standard, and later ones support only Hyperdisk (https://cloud.google.com/compute/docs/general-purpose-machines,
// supported disk types of each series).
func defaultDiskType(machineType string) string {
	generation := 0
	if m := seriesGeneration.FindStringSubmatch(machineType); m != nil {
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

// cannotAttach reports whether a machine type is known not to support a disk type. E2 does not support any Hyperdisk, and the other
// general-purpose series before the third generation do not support Hyperdisk Balanced
// (https://cloud.google.com/compute/docs/disks/hyperdisks, machine series support).
func cannotAttach(machineType, diskType string) bool {
	family, _, _ := strings.Cut(machineType, "-")
	switch defaultDisk := defaultDiskType(machineType); {
	case strings.HasPrefix(diskType, "pd-"):
		hyperdiskOnly := defaultDisk == "hyperdisk-balanced"
		unsupportedStandard := defaultDisk != "" && diskType == "pd-standard"
		return hyperdiskOnly || unsupportedStandard
	case family == "e2":
		return strings.HasPrefix(diskType, "hyperdisk-")
	}
	return diskType == "hyperdisk-balanced" && slices.Contains([]string{"n1", "custom", "n2", "n2d", "t2a", "t2d"}, family)
}

// incompatibleDiskTypes returns, for each machine type among the choices, the disk types that it cannot attach. This matters for a disk
// kept from an earlier machine, which may have the default disk type of a different machine type.
func incompatibleDiskTypes(choices []*provisionrv1.Choice) (all []*provisionrv1.Misfit) {
	machineTypes := namesOf(choices, (*provisionrv1.Choice).GetType)
	slices.Sort(machineTypes)
	for _, machineType := range slices.Compact(machineTypes) {
		for _, diskType := range diskTypes {
			if cannotAttach(machineType, diskType) {
				all = append(all, &provisionrv1.Misfit{Type: machineType, DiskType: diskType})
			}
		}
	}
	return all
}

// findTypes returns the machine types that meet a pool's requirements (the wish), in order of preference. It tries the general-purpose
// types other than N1 first, and then the whole catalogue.
func (p connected) findTypes(ctx context.Context, w *provisionrv1.Wish, zones []string) ([]driver.Type, error) {
	all, zonesByType := typesByName{}, map[string][]string{}
	for _, zone := range zones {
		types, err := p.typesWithCustom(ctx, zone, w.GetHardware().GetTypes())
		if err != nil {
			return nil, err
		}
		for name, t := range types {
			all[name] = t
			zonesByType[name] = append(zonesByType[name], zone)
		}
	}
	var general, catalogue []driver.Type
	for name, info := range all {
		t := typeOf(name, info, w)
		t.Places = driver.Places(zonesByType[name])
		// A pool that specifies a CPU count expects whole vCPUs, so shared-core types do not qualify.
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

// typesWithCustom returns the machine types of a zone, plus the custom types among names, which the API does not list.
func (p connected) typesWithCustom(ctx context.Context, zone string, names []string) (typesByName, error) {
	listed, err := p.zoneTypes(ctx, zone)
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
			if isNotFound(err, name) {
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
	if m := plainType.FindStringSubmatch(name); m != nil {
		return slices.Index(families[architectureOf(w)], m[1])
	}
	return -1
}

// typeOf converts a machine type to a driver.Type, with its suitability and rank for a pool's requirements. A type marked Special is
// used only if the pool names it.
func typeOf(name string, info *compute.MachineType, w *provisionrv1.Wish) driver.Type {
	t := driver.Type{
		MachineType: provider.MachineType{Name: name, CPUs: uint32(info.GuestCpus), MemoryMiB: uint32(info.MemoryMb)},
		ID:          info.Name,
		Rank:        []float64{driver.LastIf(!info.IsSharedCpu), price(info), float64(familyRank(name, w))},
		Extra:       map[string]string{},
	}
	// A type without an architecture is probably amd64. Accept it for another architecture only if the pool names the type.
	t.Architecture = cmp.Or(goArch(info.Architecture), architectureOf(w))
	doubtfulArch := goArch(info.Architecture) == "" && t.Architecture != "amd64"
	tooSmall := info.MemoryMb < minMemoryMiB(w.GetOs())
	acceleratedOrDeprecated := len(info.Accelerators) > 0 || info.Deprecated != nil
	t.Special = doubtfulArch || tooSmall || acceleratedOrDeprecated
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

// minMemoryMiB returns the minimum memory for an operating system. RHEL requires 1.5 GiB (its installation guide, "System
// requirements").
func minMemoryMiB(os *provisionrv1.OperatingSystem) int64 {
	if slices.Contains([]string{"rhel", "rocky", "almalinux"}, os.GetDistribution()) {
		return 1536
	}
	return 1024
}

package openstack

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// maxFlavors is how many flavors an error lists.
const maxFlavors = 3

// codenames maps Debian's releases to their code names, which many clouds use in image names.
var codenames = map[string]string{"11": "bullseye", "12": "bookworm", "13": "trixie"}

// architectures maps GOARCH values to Glance's (property "architecture" or "hw_architecture").
var architectures = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}

// pickImage returns the newest active image that matches a pool's requirements (wish), or nil.
func pickImage(all []images.Image, wish *provisionrv1.Wish) *images.Image {
	want := wish.GetImage()
	// Some Glance servers ignore the status filter of the list request.
	all = slices.DeleteFunc(slices.Clone(all), func(i images.Image) bool { return i.Status != images.ImageStatusActive })
	name := provider.Glob(want.GetName())
	fits := func(i images.Image) bool {
		if want.GetName() != "" {
			ownerMatches := want.GetOwner() == "" || i.Owner == want.GetOwner()
			return name.MatchString(i.Name) && ownerMatches && matchesArchitecture(i, wish)
		}
		// An image that does not state its architecture is assumed to be amd64.
		known := hasArchitecture(i) || provider.Architecture(wish.GetHardware()) == "amd64"
		return matchesOS(i, wish.GetOs()) && matchesArchitecture(i, wish) && known
	}
	oldToNew := func(a, b images.Image) int { return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID)) }
	if want.GetId() != "" {
		if at := slices.IndexFunc(all, func(i images.Image) bool { return i.ID == want.GetId() }); at >= 0 {
			return &all[at]
		}
	} else if newest, found := driver.NewestImage(all, func(i images.Image) string { return i.Name }, fits, oldToNew); found {
		return &newest
	}
	return nil
}

// nameWord matches a word of an image's name. Dots separate words, except within a version number.
var nameWord = regexp.MustCompile(`[a-z]*[0-9]+(\.[0-9]+)+|[^ _.()/-]+`)

// rhelFamily matches the name of RHEL or a related distribution, followed by the major version, in os_distro or an image's name.
// Glance's "Useful image properties" defines os_distro values only for rhel and rocky.
var rhelFamily = regexp.MustCompile(`(?:^|[^a-z])(rocky|alma|rhel|red ?hat|amzn|amazon|al2023)[^0-9]*([0-9]*)`)

// parseRHELFamily returns the distribution and major release in text, or empty strings if it does not match rhelFamily. For example,
// "AlmaLinux-9.4" yields "almalinux" and "9".
func parseRHELFamily(text string) (distribution, release string) {
	m := rhelFamily.FindStringSubmatch(strings.ReplaceAll(strings.ToLower(text), "x86_64", ""))
	switch {
	case m == nil:
		return "", ""
	case m[1] == "al2023":
		return "amzn", "2023"
	}
	names := map[string]string{"alma": "almalinux", "redhat": "rhel", "red hat": "rhel", "amazon": "amzn"}
	return cmp.Or(names[m[1]], m[1]), m[2]
}

// matchesOS reports whether an image is of the operating system, by the properties os_distro and os_version of Glance's "Useful
// image properties", else by its name: "Debian 12", "debian-12-generic", "debian_bookworm", "Rocky-9-GenericCloud".
func matchesOS(i images.Image, os *provisionrv1.OperatingSystem) bool {
	// A version also matches its point releases: 12 matches 12.11.
	matches := func(word, want string) bool { return want != "" && (word == want || strings.HasPrefix(word, want+".")) }
	distro, _ := i.Properties["os_distro"].(string)
	distroInName, releaseInName := parseRHELFamily(i.Name)
	if distro = strings.ToLower(distro); distro != "" && i.Properties["os_version"] != nil {
		known, _ := parseRHELFamily(distro)
		if distro == "centos" || distro == "rhel" {
			known = cmp.Or(distroInName, known) // Operators also use these two for distributions that Glance has no value for.
		}
		version := fmt.Sprint(i.Properties["os_version"])
		versionMatches := matches(version, os.GetRelease()) || matches(version, codenames[os.GetRelease()])
		return cmp.Or(known, distro) == os.GetDistribution() && versionMatches
	}
	if wanted, _ := parseRHELFamily(os.GetDistribution()); wanted != "" {
		return distroInName == wanted && releaseInName == os.GetRelease()
	}
	words := nameWord.FindAllString(strings.ToLower(i.Name), -1)
	has := func(want string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return matches(word, want) })
	}
	// debian12 is one word in some clouds.
	if has(os.GetDistribution() + os.GetRelease()) {
		return true
	}
	hasRelease := has(os.GetRelease()) || has(codenames[os.GetRelease()])
	return has(os.GetDistribution()) && hasRelease
}

// matchesArchitecture reports whether the image's architecture is the requested one or unspecified.
func matchesArchitecture(i images.Image, wish *provisionrv1.Wish) bool {
	want := architectures[provider.Architecture(wish.GetHardware())]
	for _, key := range []string{"architecture", "hw_architecture"} {
		if stated, _ := i.Properties[key].(string); stated != "" && stated != want {
			return false
		}
	}
	return true
}

// hasArchitecture reports whether the image specifies its architecture.
func hasArchitecture(i images.Image) bool {
	return i.Properties["architecture"] != nil || i.Properties["hw_architecture"] != nil
}

// needsVolume reports whether the root disk must be a volume, because the pool requires one or the flavor has no disk.
func needsVolume(h *provisionrv1.Hardware, f flavors.Flavor) bool {
	return h.GetRootDisk().GetType() != "" || h.GetRootDisk().GetKeep() || f.Disk == 0
}

// imageGiB returns the size of the smallest disk that an image fits on. It does not rely on min_disk alone, because operators often
// leave that at 0. Nova then accepts a server whose disk is too small, and fails to build it (nova/virt/libvirt/imagebackend.py,
// verify_base_size).
func imageGiB(image *images.Image) int {
	const gib = 1 << 30
	return max(image.MinDiskGigabytes, int((cmp.Or(image.VirtualSize, image.SizeBytes)+gib-1)/gib))
}

// unfitFlavor returns why a flavor does not suit the image or the root disk, or "".
func unfitFlavor(f flavors.Flavor, h *provisionrv1.Hardware, image *images.Image) string {
	switch {
	case f.RAM < image.MinRAMMegabytes:
		return fmt.Sprintf("it has %d MiB of memory, less than the %d that image %s needs", f.RAM, image.MinRAMMegabytes, image.Name)
	// The root disk is a volume, so the size of the flavor's own disk does not matter.
	case needsVolume(h, f):
		return ""
	case f.Disk < int(h.GetDiskGib()):
		return fmt.Sprintf("it has a disk of %d GiB, less than %d", f.Disk, h.GetDiskGib())
	case f.Disk < imageGiB(image):
		return fmt.Sprintf("it has a disk of %d GiB, less than the %d that image %s needs", f.Disk, imageGiB(image), image.Name)
	}
	return ""
}

// pickFlavors returns the flavors that hardware.types names, in order. If it names none, it returns the smallest few that are large
// enough, ranked by CPUs, then memory, then disk size. A flavor without a disk ranks after otherwise equal flavors.
func pickFlavors(all []flavors.Flavor, h *provisionrv1.Hardware, image *images.Image) ([]driver.Type, error) {
	var catalogue []driver.Type
	for _, f := range all {
		t := driver.Type{ID: f.ID, RootGiB: f.Disk, NoSpot: true, MachineType: provider.MachineType{
			Name: f.Name, CPUs: uint32(f.VCPUs), MemoryMiB: uint32(f.RAM), Architecture: provider.Architecture(h), Unfit: unfitFlavor(f, h, image),
		}}
		t.Rank = []float64{float64(f.VCPUs), float64(f.RAM), driver.LastIf(f.Disk == 0), float64(f.Disk)}
		if needsVolume(h, f) {
			gib := max(int(cmp.Or(h.GetDiskGib(), defaultRootGiB)), imageGiB(image))
			t.Extra = map[string]string{extraRootGib: strconv.Itoa(gib)}
		}
		catalogue = append(catalogue, t)
	}
	picked, err := driver.PickTypes(catalogue, h)
	if err != nil && len(h.GetTypes()) == 0 {
		return nil, provider.Errorf(provider.Invalid, "%w; the largest are %s", err, formatLargest(all))
	}
	return picked, err
}

func formatLargest(all []flavors.Flavor) string {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b flavors.Flavor) int {
		return cmp.Or(cmp.Compare(b.VCPUs, a.VCPUs), cmp.Compare(b.RAM, a.RAM), cmp.Compare(a.Name, b.Name))
	})
	var names []string
	for _, f := range sorted[:min(maxFlavors, len(sorted))] {
		names = append(names, fmt.Sprintf("%s (%d, %d MiB, %d GiB)", f.Name, f.VCPUs, f.RAM, f.Disk))
	}
	return strings.Join(names, ", ")
}

// rootGib returns the size of the root volume in GiB.
func rootGib(h *provisionrv1.Hardware, choice *provisionrv1.Choice) uint32 {
	if n, err := strconv.ParseUint(choice.GetExtra()[extraRootGib], 10, 32); err == nil {
		return uint32(n)
	}
	return cmp.Or(h.GetDiskGib(), defaultRootGiB)
}

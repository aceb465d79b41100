package azure

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// The accepted forms of image.id in a manifest: a marketplace URN, or the resource ID of a managed image or gallery image.
var (
	urnForm      = regexp.MustCompile(`^[-\w.]+(:[-\w.]+){3}$`)
	resourceForm = regexp.MustCompile(`(?i)^(/subscriptions/[-\w]+/resourceGroups/[-\w.()]+/providers/Microsoft\.Compute/` +
		`(galleries/[-\w.]+/)?images/[-\w.]+)(/versions/[-\w.]+)?$`)
)

// image contains the image properties that a launch depends on. It is decoded from a marketplace image, a managed image, or a gallery's
// image definition and version. The SDK's types are not used because they differ for each, and the marketplace type lacks the disk
// size.
type image struct {
	// id is a URN with an exact version, or a resource's ID.
	id string

	Architecture, HyperVGeneration, OSType string
	ProvisioningState                      string
	Features                               []struct{ Name, Value string }
	Plan, PurchasePlan                     struct{ Publisher, Product, Name string }
	ImageDeprecationStatus                 struct{ ImageState string }
	OSDiskImage                            imageDisk
	StorageProfile                         struct{ OSDiskImage, OSDisk imageDisk }
}

type imageDisk struct {
	OperatingSystem, OSType string
	SizeInGB, DiskSizeGB    uint32
}

// feature returns the value of one of the image's features, or "".
func (i image) feature(name string) string {
	for _, f := range i.Features {
		if strings.EqualFold(f.Name, name) {
			return f.Value
		}
	}
	return ""
}

// sizeGiB returns the size of the image's disk. If Azure does not report it, the usual size is assumed: 64 for Red Hat, otherwise 30.
func (i image) sizeGiB() uint32 {
	usual := uint32(30)
	if strings.HasPrefix(strings.ToLower(i.id), "redhat:") {
		usual = 64
	}
	return cmp.Or(i.OSDiskImage.SizeInGB, i.StorageProfile.OSDiskImage.SizeInGB, i.StorageProfile.OSDisk.DiskSizeGB, usual)
}

// goArch converts Azure's name for an architecture to Go's. An empty name means x64.
func goArch(name string) string {
	if strings.EqualFold(name, "arm64") {
		return "arm64"
	}
	return "amd64"
}

// officialImage returns the marketplace PUBLISHER:OFFER:SKU of a distribution's official image for Hyper-V generation 2, or "" if none
// is known.
func officialImage(os *provisionrv1.OperatingSystem, architecture string) string {
	release := os.GetRelease()
	var amd64, arm64 string
	switch os.GetDistribution() {
	case "debian":
		offer := "Debian:debian-" + release + ":" + release
		amd64, arm64 = offer+"-gen2", offer+"-arm64"
	case "ubuntu":
		year, month, _ := strings.Cut(release, ".")
		offer := "Canonical:ubuntu-" + year + "_" + month
		if n, err := strconv.Atoi(year); err == nil && n%2 == 0 && month == "04" {
			offer += "-lts"
		}
		amd64, arm64 = offer+":server", offer+":server-arm64"
	case "rocky":
		amd64, arm64 = "resf:rockylinux-x86_64:"+release+"-base", "resf:rockylinux-aarch64:"+release+"-base"
		if release == "9" {
			arm64 = "resf:rockylinux-aarch64:rockylinux-aarch64-9"
		}
	case "almalinux":
		amd64, arm64 = "almalinux:almalinux-x86_64:"+release+"-gen2", "almalinux:almalinux-arm:"+release+"-arm-gen2"
	case "rhel":
		amd64 = "RedHat:RHEL:" + release + "-lvm-gen2" // For arm64 there are only SKUs of minor releases.
	}
	if architecture == "arm64" {
		return arm64
	}
	return amd64
}

// resolveImage returns the image for a pool's requirements: the image that image.id names, or else the latest official image of the
// operating system. It returns Invalid if the image is missing or unsuitable.
func (p *Provider) resolveImage(ctx context.Context, w *provisionrv1.Wish) (image, error) {
	id, architecture := w.GetImage().GetId(), provider.Architecture(w.GetHardware())
	if id == "" {
		if id = officialImage(w.GetOs(), architecture); id == "" {
			return image{}, invalid("there is no default image of %s %s for %s: set image.id",
				w.GetOs().GetDistribution(), w.GetOs().GetRelease(), architecture)
		}
		id += ":latest"
	}
	i, err := provider.Cached(ctx, &p.cache, "image "+id, cacheTTL, func() (image, error) { return p.readImage(ctx, id) })
	switch {
	case notFound(err):
		return i, invalid("there is no image %s in %s: set image.id to one that `az vm image list --all --location %s` shows",
			id, p.region, p.region)
	case err != nil:
		return i, err
	case strings.EqualFold(i.ImageDeprecationStatus.ImageState, "Deprecated"):
		return i, invalid("image %s is deprecated", i.id)
	case strings.EqualFold(cmp.Or(i.OSType, i.OSDiskImage.OperatingSystem, i.StorageProfile.OSDisk.OSType), "Windows"):
		return i, invalid("image %s is for Windows", i.id)
	case goArch(i.Architecture) != architecture:
		return i, invalid("image %s is for %s, not %s", i.id, goArch(i.Architecture), architecture)
	case w.GetBakes():
		return asManagedImage(i)
	}
	return i, nil
}

// readImage reads an image by its URN or ID. In a URN, the version "latest" is resolved to the highest version.
func (p *Provider) readImage(ctx context.Context, id string) (i image, err error) {
	read := func(path, version string) error {
		return p.get(ctx, "image "+id, path, version, &struct{ Properties *image }{&i})
	}
	i.id = id
	switch parts := resourceForm.FindStringSubmatch(id); {
	case urnForm.MatchString(id):
		urn := strings.Split(id, ":")
		versions := fmt.Sprintf("/subscriptions/%s/providers/Microsoft.Compute/locations/%s/publishers/%s/artifacttypes/vmimage"+
			"/offers/%s/skus/%s/versions", p.subscription, p.region, urn[0], urn[1], urn[2])
		if strings.EqualFold(urn[3], "latest") {
			if urn[3], err = p.newestVersion(ctx, id, versions); err != nil {
				return i, err
			}
		}
		i.id = strings.Join(urn, ":")
		err = read(versions+"/"+urn[3], computeAPI)
	case parts == nil:
		err = invalid("image.id %q is neither PUBLISHER:OFFER:SKU:VERSION nor the resource ID of an image", id)
	case parts[2] == "": // not in a gallery
		err = p.readManagedImage(ctx, &i)
	default:
		// A gallery's image definition (parts[1]) has most properties. The optional version (parts[3]) adds only the disk.
		if err = read(parts[1], galleryAPI); err == nil && parts[3] != "" {
			err = read(id, galleryAPI)
		}
	}
	i.Plan = cmp.Or(i.Plan, i.PurchasePlan)
	return i, err
}

// newestVersion returns the highest version of a marketplace image. It compares versions numerically, because Azure sorts them as text,
// which puts 9.10 before 9.9.
func (p *Provider) newestVersion(ctx context.Context, urn, path string) (string, error) {
	type version struct{ Name string }
	var all []version
	if err := p.get(ctx, "the versions of image "+urn, path, computeAPI, &all); err != nil {
		return "", err
	}
	if len(all) == 0 {
		return "", provider.Errorf(provider.NotFound, "azure: image %s has no version", urn)
	}
	return slices.MaxFunc(all, func(a, b version) int {
		return slices.CompareFunc(strings.Split(a.Name, "."), strings.Split(b.Name, "."), func(a, b string) int {
			a, b = strings.TrimLeft(a, "0"), strings.TrimLeft(b, "0")
			return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
		})
	}).Name, nil
}

// checkTerms returns Invalid if the subscription has not accepted the terms of an image's marketplace plan. It never accepts them
// itself, because only a user may enter into a contract. If the agreement cannot be read, it returns a warning instead.
func (p *Provider) checkTerms(ctx context.Context, i image) (warning string, err error) {
	if i.Plan.Name == "" {
		return "", nil
	}
	var agreement struct{ Properties struct{ Accepted bool } }
	err = p.get(ctx, "the terms of image "+i.id, fmt.Sprintf(
		"/subscriptions/%s/providers/Microsoft.MarketplaceOrdering/offerTypes/virtualmachine/publishers/%s/offers/%s/plans/%s"+
			"/agreements/current", p.subscription, i.Plan.Publisher, i.Plan.Product, i.Plan.Name), "2021-01-01", &agreement)
	accept := fmt.Sprintf("`az vm image terms accept --publisher %s --offer %s --plan %s`", i.Plan.Publisher, i.Plan.Product, i.Plan.Name)
	switch {
	case err != nil:
		return fmt.Sprintf("launches fail unless someone has run %s: %v", accept, err), nil
	case !agreement.Properties.Accepted:
		return "", invalid("the subscription has not accepted the terms of image %s: run %s", i.id, accept)
	}
	return "", nil
}

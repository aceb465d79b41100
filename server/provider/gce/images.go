package gce

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// findImage returns the boot image for a pool's requirements (the wish). It selects the image by ID, by name pattern, by family, or
// else by operating system (https://cloud.google.com/compute/docs/images, image families).
func (p connected) findImage(ctx context.Context, w *provisionrv1.Wish) (*compute.Image, error) {
	selector, architecture := w.GetImage(), architectureOf(w)
	if selector.GetParameter() != "" || selector.GetUrl() != "" {
		return nil, provider.Errorf(provider.Invalid, "gce: images are chosen by id, by family or by name")
	}
	key := "image " + strings.Join([]string{
		selector.GetId(), selector.GetOwner(), selector.GetFamily(), selector.GetName(),
		w.GetOs().GetDistribution(), w.GetOs().GetRelease(), architecture,
	}, " ")
	found, err := provider.Cached(ctx, &p.cache, key, cacheTTL, func() (*compute.Image, error) {
		switch {
		case selector.GetId() != "":
			project, name := cmp.Or(selector.GetOwner(), p.project), selector.GetId()
			// The ID may be a full path: projects/PROJECT/global/images/NAME.
			if parts := strings.Split(resourcePath(name), "/"); len(parts) == 5 && parts[0] == "projects" {
				project, name = parts[1], parts[4]
			}
			found, err := p.api.Images.Get(project, baseName(name)).Context(ctx).Do()
			if err == nil && found.Status != "" && found.Status != "READY" {
				return nil, provider.Errorf(provider.Invalid, "gce: image %s has the status %s", found.Name, found.Status)
			}
			return p.imageOrSuggest(ctx, "image", project, baseName(name), found, err)
		case selector.GetName() != "":
			return p.imageNamed(ctx, cmp.Or(selector.GetOwner(), p.project), selector.GetName(), architecture)
		case selector.GetFamily() != "":
			project := cmp.Or(selector.GetOwner(), p.project)
			return p.newestInFamily(ctx, project, selector.GetFamily(), architecture)
		}
		project, family, err := officialImages(w.GetOs(), architecture)
		if err != nil {
			return nil, err
		}
		found, err := p.newestInFamily(ctx, project, family, architecture)
		if provider.KindOf(err) == provider.Invalid {
			err = provider.Errorf(provider.Invalid,
				"%w; Google withdraws a family when its release is out of support: change os.release, or set image", err)
		}
		return found, err
	})
	if err != nil {
		return nil, err
	}
	// An obsolete or deleted image can be read, but not used (https://cloud.google.com/compute/docs/images/deprecate-custom).
	if d := found.Deprecated; d != nil && (d.State == "OBSOLETE" || d.State == "DELETED") {
		return nil, provider.Errorf(provider.Invalid, "gce: image %s is %s", found.Name, strings.ToLower(d.State))
	}
	if slices.ContainsFunc(found.GuestOsFeatures, func(f *compute.GuestOsFeature) bool { return f.Type == "WINDOWS" }) {
		return nil, provider.Errorf(provider.Invalid, "gce: image %s is for Windows", found.Name)
	}
	if a := goArch(found.Architecture); a != "" && a != architecture {
		return nil, provider.Errorf(provider.Invalid, "gce: image %s is for %s, not %s", found.Name, a, architecture)
	}
	return found, nil
}

// officialImages returns the project and family of a distribution's official images
// (https://cloud.google.com/compute/docs/images/os-details).
func officialImages(os *provisionrv1.OperatingSystem, architecture string) (project, family string, err error) {
	suffix := ""
	if architecture == "arm64" {
		suffix = "-arm64"
	}
	switch name := os.GetDistribution(); name {
	case "debian", "rhel", "almalinux":
		return name + "-cloud", name + "-" + os.GetRelease() + suffix, nil
	case "rocky":
		if os.GetRelease() == "8" && suffix != "" {
			suffix = "-optimized-gcp" + suffix // Rocky 8 has no other arm64 family
		}
		return "rocky-linux-cloud", "rocky-linux-" + os.GetRelease() + suffix, nil
	case "amzn":
		return "", "", provider.Errorf(provider.Invalid,
			"gce: there are no images of Amazon Linux here: change os.distribution, for example to rocky")
	case "ubuntu":
		// 22.04 is ubuntu-2204-lts and ubuntu-2204-lts-arm64; since 23.04 all names include the architecture.
		year, month, _ := strings.Cut(os.GetRelease(), ".")
		family = "ubuntu-" + year + month
		n, _ := strconv.Atoi(year) // a malformed release fails at the family lookup
		if n%2 == 0 && month == "04" {
			family += "-lts"
		}
		if architecture == "arm64" || n >= 23 {
			family += "-" + architecture
		}
		return "ubuntu-os-cloud", family, nil
	}
	return "", "", provider.Errorf(provider.Invalid,
		"gce: there is no single image family of %s %s: choose an image, as image: {family: ..., owner: %s-cloud}",
		os.GetDistribution(), os.GetRelease(), os.GetDistribution())
}

// newestInFamily returns the newest image of a family.
func (p connected) newestInFamily(ctx context.Context, project, family, architecture string) (*compute.Image, error) {
	found, err := p.api.Images.GetFromFamily(project, family).Context(ctx).Do()
	if err != nil && !isNotFound(err, family) && p.unimplemented(ctx, err, "image families are looked up in the list of images") {
		all, listErr := p.listImages(ctx, project, "")
		if listErr != nil {
			return nil, p.classify("list the images of project "+project, listErr)
		}
		if newest := newestUsable(all, architecture, func(i *compute.Image) bool { return i.Family == family }); newest != nil {
			return newest, nil
		}
		return nil, p.unknownName("image family", family, "project "+project, familiesOf(all), nil)
	}
	return p.imageOrSuggest(ctx, "image family", project, family, found, err)
}

// familiesOf returns the families that have an image which is not deprecated.
func familiesOf(all []*compute.Image) (families []string) {
	for _, i := range all {
		if i.Family != "" && !deprecated(i) {
			families = append(families, i.Family)
		}
	}
	return families
}

func deprecated(i *compute.Image) bool {
	return i.Deprecated != nil && i.Deprecated.State != "ACTIVE" && i.Deprecated.State != ""
}

// newestUsable returns the newest matching image that is ready, fits the architecture and is not deprecated, or nil.
func newestUsable(all []*compute.Image, architecture string, matches func(*compute.Image) bool) *compute.Image {
	usable := func(i *compute.Image) bool {
		boots := cmp.Or(i.Status, "READY") == "READY" && cmp.Or(goArch(i.Architecture), architecture) == architecture
		return matches(i) && boots && !deprecated(i)
	}
	newest, _ := driver.NewestImage(all, func(i *compute.Image) string { return i.Name }, usable,
		func(a, b *compute.Image) int { return cmp.Compare(a.CreationTimestamp, b.CreationTimestamp) })
	return newest
}

// imageOrSuggest returns the result of an image lookup, turning "not found" into an error with suggestions.
func (p connected) imageOrSuggest(ctx context.Context, what, project, name string, found *compute.Image, err error) (*compute.Image, error) {
	if !isNotFound(err, name) {
		return found, p.classify("look for "+what+" "+name, err)
	}
	all, err := p.listImages(ctx, project, "")
	names := familiesOf(all)
	if what == "image" {
		names = namesOf(all, func(i *compute.Image) string { return i.Name })
	}
	return nil, p.unknownName(what, name, "project "+project, names, err)
}

func (p connected) listImages(ctx context.Context, project, filter string) ([]*compute.Image, error) {
	list := p.api.Images.List(project).Filter(filter).MaxResults(listPageSize)
	return collectPages(ctx, list.Pages, func(page *compute.ImageList) []*compute.Image {
		return page.Items
	})
}

// imageNamed returns the newest image whose name matches a glob pattern and that is not deprecated.
func (p connected) imageNamed(ctx context.Context, project, pattern, architecture string) (*compute.Image, error) {
	expression := strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
	matches := provider.Glob(pattern)
	// The filter only reduces the number of pages; names are matched again here.
	all, err := p.listImages(ctx, project, "name eq '"+expression+"'")
	if err != nil {
		return nil, p.classify("list the images of project "+project, err)
	}
	if newest := newestUsable(all, architecture, func(i *compute.Image) bool { return matches.MatchString(i.Name) }); newest != nil {
		return newest, nil
	}
	if all, err = p.listImages(ctx, project, ""); err != nil {
		return nil, p.classify("list the images of project "+project, err)
	}
	names := namesOf(all, func(i *compute.Image) string { return i.Name })
	return nil, p.unknownName("image", strings.ReplaceAll(pattern, "*", ""), "project "+project, names, nil)
}

func architectureOf(w *provisionrv1.Wish) string { return provider.Architecture(w.GetHardware()) }

// goArch converts the API's architecture to a GOARCH value, or "" if it is unspecified.
func goArch(architecture string) string {
	switch architecture {
	case "X86_64":
		return "amd64"
	case "ARM64":
		return "arm64"
	}
	return ""
}

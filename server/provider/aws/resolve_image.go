package aws

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/ssm"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// usualRootDevice is the root device of Debian's images, assumed for images that specify none.
const usualRootDevice = "/dev/xvda"

// image is an AMI that machines can boot from.
type image struct {
	id, name   string
	rootDevice string
	rootGiB    uint32 // the minimum size of the root disk
}

// ec2Architecture converts a GOARCH value. The default is x86_64.
func ec2Architecture(goarch string) types.ArchitectureValues {
	if goarch == "arm64" {
		return types.ArchitectureValuesArm64
	}
	return types.ArchitectureValuesX8664
}

// findImage selects an image by id, by parameter, by name and owner, or else by operating system.
func (p *connected) findImage(ctx context.Context, os *provisionrv1.OperatingSystem, selector *provisionrv1.Image, goarch string) (image, error) {
	if selector.GetFamily() != "" || selector.GetUrl() != "" {
		return image{}, provider.Errorf(provider.Invalid,
			"provider aws chooses images by id, by name and owner or by parameter, not by family or url")
	}
	key := strings.Join([]string{
		"image", os.GetDistribution(), os.GetRelease(), goarch, selector.GetId(), selector.GetParameter(), selector.GetOwner(), selector.GetName(),
	}, "\x00")
	return provider.Cached(ctx, &p.cache, key, imageTTL, func() (image, error) {
		switch {
		case selector.GetId() != "":
			return p.imageByID(ctx, selector.GetId(), goarch)
		case selector.GetParameter() != "":
			return p.imageByParameter(ctx, selector.GetParameter(), goarch)
		case selector.GetName() != "" || selector.GetOwner() != "":
			return p.newestImage(ctx, imageSearch{owner: selector.GetOwner(), name: selector.GetName(), goarch: goarch})
		}
		return p.defaultImage(ctx, os, goarch)
	})
}

// imageByParameter reads the id of an image from a public parameter. It returns NotFound if the parameter or the Parameter Store is
// missing.
func (p *connected) imageByParameter(ctx context.Context, name, goarch string) (image, error) {
	if p.ssm == nil {
		return image{}, provider.Errorf(provider.NotFound,
			"cannot read parameter %s: ec2 is not aws's own, and no endpoint of ssm is configured", name)
	}
	out, err := p.ssm.GetParameter(ctx, &ssm.GetParameterInput{Name: awssdk.String(name)})
	if p.unimplemented(ctx, err, "there are no parameters") {
		return image{}, provider.Errorf(provider.NotFound, "cannot read parameter %s: the server at the endpoint of ssm has none", name)
	}
	if err != nil {
		return image{}, p.classify(ctx, "read parameter "+name, err)
	}
	if out.Parameter == nil || !strings.HasPrefix(awssdk.ToString(out.Parameter.Value), "ami-") {
		return image{}, provider.Errorf(provider.Invalid, "parameter %s does not hold the id of an image", name)
	}
	return p.imageByID(ctx, *out.Parameter.Value, goarch)
}

func (p *connected) imageByID(ctx context.Context, id, goarch string) (image, error) {
	out, err := p.ec2.DescribeImages(ctx, &ec2.DescribeImagesInput{ImageIds: []string{id}})
	// These codes mean that there is no such image, which is reported below.
	if err != nil && !hasCode(err, "InvalidAMIID.NotFound", "InvalidAMIID.Malformed", "InvalidAMIID.Unavailable", "InvalidParameterValue") {
		return image{}, p.classify(ctx, "find image "+id, err)
	}
	at := -1
	if err == nil {
		at = slices.IndexFunc(out.Images, func(i types.Image) bool { return awssdk.ToString(i.ImageId) == id })
	}
	if at < 0 {
		return image{}, provider.Errorf(provider.Invalid, "there is no image %q in region %s", id, p.config.Spec.GetRegion())
	}
	if problem := imageProblem(out.Images[at], goarch); problem != "" {
		return image{}, provider.Errorf(provider.Invalid, "image %s %s", id, problem)
	}
	return imageOf(out.Images[at]), nil
}

// imageProblem returns why machines cannot boot from an image, or "". It ignores attributes that the server omits.
func imageProblem(i types.Image, goarch string) string {
	switch {
	case i.State != "" && i.State != types.ImageStateAvailable:
		return "is " + string(i.State)
	case i.Architecture != "" && i.Architecture != ec2Architecture(goarch):
		return fmt.Sprintf("is for %s, not %s", i.Architecture, ec2Architecture(goarch))
	case strings.EqualFold(string(i.Platform), "windows"):
		return "is for Windows"
	case i.RootDeviceType != "" && i.RootDeviceType != types.DeviceTypeEbs:
		return "has no ebs root device"
	case i.VirtualizationType != "" && i.VirtualizationType != types.VirtualizationTypeHvm:
		return "is not for hardware virtualization"
	}
	return ""
}

// anyOwner makes newestImage accept images of any owner.
const anyOwner = "*"

// imageSearch selects images by owner and by a name in which * stands for any characters.
type imageSearch struct {
	owner, name, goarch string
	// release is the OS release, and is set only in a search for official images. The search then skips prereleases, and prefers the
	// highest minor version to the newest date, because older minor versions are rebuilt too.
	release string
	// deprecated includes the images that EC2 hides by default.
	deprecated bool
}

// newestImage returns the newest image that a search finds, or Invalid.
func (p *connected) newestImage(ctx context.Context, s imageSearch) (image, error) {
	owner, name, goarch := s.owner, s.name, s.goarch
	in := &ec2.DescribeImagesInput{
		Filters: []types.Filter{
			filter("architecture", string(ec2Architecture(goarch))), filter("root-device-type", string(types.DeviceTypeEbs)),
			filter("state", string(types.ImageStateAvailable)), filter("virtualization-type", string(types.VirtualizationTypeHvm)),
		},
		MaxResults:        awssdk.Int32(pageSize),
		IncludeDeprecated: optional(s.deprecated),
	}
	if name != "" {
		in.Filters = append(in.Filters, filter("name", strings.NewReplacer(`\`, `\\`, "?", `\?`).Replace(name)))
	}
	matches := provider.Glob(cmp.Or(name, "*"))
	switch {
	case owner == anyOwner:
	case owner != "":
		in.Owners = []string{owner}
	case name != "":
		// Default to the account's own images, because anybody may publish an image under any name.
		in.Owners = []string{"self"}
	}
	var all []types.Image
	pages := ec2.NewDescribeImagesPaginator(p.ec2, in)
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return image{}, p.classify(ctx, "find image "+name, err)
		}
		all = append(all, page.Images...)
	}
	nameOf := func(i types.Image) string { return awssdk.ToString(i.Name) }
	newest, found := driver.NewestImage(all, nameOf, func(i types.Image) bool {
		released := s.release == "" || !prerelease.MatchString(nameOf(i))
		return matches.MatchString(nameOf(i)) && ownedBy(i, owner) && released && imageProblem(i, goarch) == ""
	}, s.compare)
	if !found {
		return image{}, provider.Errorf(provider.Invalid, "there is no image %q of owner %q for %s in region %s",
			name, strings.Join(in.Owners, ""), in.Filters[0].Values[0], p.config.Spec.GetRegion())
	}
	return imageOf(newest), nil
}

// ownedBy reports whether an image belongs to owner. Only account ids are compared: an alias or "self", which only EC2 can resolve,
// always matches.
func ownedBy(i types.Image, owner string) bool {
	isAccountID := len(owner) > 0 && strings.Trim(owner, "0123456789") == ""
	return !isAccountID || awssdk.ToString(i.OwnerId) == owner
}

// compare orders images from old to new. Creation dates are RFC 3339 in UTC, so their order is that of their text.
func (s imageSearch) compare(a, b types.Image) int {
	return cmp.Or(
		cmp.Compare(minorVersion(awssdk.ToString(a.Name), s.release), minorVersion(awssdk.ToString(b.Name), s.release)),
		cmp.Compare(awssdk.ToString(a.CreationDate), awssdk.ToString(b.CreationDate)),
		cmp.Compare(awssdk.ToString(a.ImageId), awssdk.ToString(b.ImageId)),
	)
}

func imageOf(i types.Image) image {
	found := image{id: awssdk.ToString(i.ImageId), name: awssdk.ToString(i.Name), rootDevice: awssdk.ToString(i.RootDeviceName)}
	if found.rootDevice == "" { // only third-party servers omit it
		found.rootDevice = usualRootDevice
		if len(i.BlockDeviceMappings) > 0 {
			found.rootDevice = cmp.Or(awssdk.ToString(i.BlockDeviceMappings[0].DeviceName), usualRootDevice)
		}
	}
	for _, m := range i.BlockDeviceMappings {
		if m.Ebs != nil && awssdk.ToString(m.DeviceName) == found.rootDevice {
			found.rootGiB = uint32(max(0, awssdk.ToInt32(m.Ebs.VolumeSize)))
		}
	}
	return found
}

package aws

import (
	"context"
	"regexp"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// debianOwner is the account that Debian publishes its images from (wiki.debian.org, Cloud/AmazonEC2Image).
const debianOwner = "136693071363"

// publisher describes how to find a Linux distribution's official AMIs. None of them needs a Marketplace subscription.
type publisher struct {
	// name is the pattern of AMI names, with the placeholders RELEASE, GOARCH (amd64 or arm64) and UNAME (x86_64 or aarch64).
	name string
	// The account that owns the AMIs in each AWS partition, or "" if it is not known. Partitions do not share accounts.
	commercial, govCloud, china string
}

// publishers is keyed by the manifest's os.distribution. A name pattern may omit the architecture, because searches also filter by it.
var publishers = map[string]publisher{
	"debian": {"debian-RELEASE-GOARCH-*", debianOwner, "", ""},
	// "Find Ubuntu images on AWS", Ubuntu's documentation.
	"ubuntu": {"ubuntu/images/*/ubuntu-*-RELEASE-GOARCH-server-*", "099720109477", "513442679011", "837727238323"},
	// The images of fedoraproject.org/cloud.
	"fedora": {"Fedora-Cloud-Base-AmazonEC2.UNAME-RELEASE-*", "125523088429", "", ""},
	// The images of rockylinux.org/download.
	"rocky": {"Rocky-RELEASE-EC2-Base-RELEASE.*.UNAME", "792107900819", "", ""},
	// The community images of wiki.almalinux.org/cloud/AWS.
	"almalinux": {"AlmaLinux OS RELEASE.* UNAME", "764336703387", "", ""},
	// Red Hat's accounts. Hourly images include the subscription in the instance's price.
	"rhel": {"RHEL-RELEASE.*_HVM-*-Hourly2-GP*", "309956199498", "219670896067", "841258680906"},
	// "AL2023 on Amazon EC2", Amazon Linux 2023 User Guide.
	"amzn": {"al2023-ami-RELEASE.*-kernel-6.1-*", "amazon", "amazon", "amazon"},
}

// ownerIn returns the account that owns the images in a region's partition, or "" if it is not known. The region patterns are those of
// the SDK's partitions.json.
func (p publisher) ownerIn(region string) string {
	isOtherPartition := strings.HasPrefix(region, "eusc-") || strings.Contains(region, "-iso")
	switch {
	case strings.HasPrefix(region, "us-gov-"):
		return p.govCloud
	case strings.HasPrefix(region, "cn-"):
		return p.china
	case isOtherPartition && p.commercial != "amazon": // unlike an account ID, the alias "amazon" is valid in every partition
		return ""
	}
	return p.commercial
}

// defaultImage finds a distribution's official image by trying several lookups in order. If the image's owner is known, the only
// permission needed is ec2:DescribeImages.
func (p *connected) defaultImage(ctx context.Context, os *provisionrv1.OperatingSystem, goarch string) (image, error) {
	source, known := publishers[os.GetDistribution()]
	region, release := p.config.Spec.GetRegion(), os.GetRelease()
	uname := "x86_64"
	if goarch == "arm64" {
		uname = "aarch64"
	}
	search := imageSearch{
		owner: source.ownerIn(region), name: strings.NewReplacer("RELEASE", release, "GOARCH", goarch, "UNAME", uname).Replace(source.name),
		goarch: goarch, release: release,
	}
	var lookups []func() (image, error)
	addSearch := func(s imageSearch) { lookups = append(lookups, func() (image, error) { return p.newestImage(ctx, s) }) }
	if search.owner != "" {
		addSearch(search)
	}
	if search.owner != "" && !p.thirdParty {
		// EC2 deprecates and hides public images after two years, which may affect every image of an old release ("Deprecate an Amazon
		// EC2 AMI", EC2 User Guide).
		withDeprecated := search
		withDeprecated.deprecated = true
		addSearch(withDeprecated)
	}
	if os.GetDistribution() == "debian" && (search.owner == "" || p.thirdParty) {
		lookups = append(lookups, func() (image, error) { return p.imageByParameter(ctx, debianParameter(release, goarch), goarch) })
	}
	if known && p.thirdParty {
		lookups = append(lookups, func() (image, error) {
			// This would be unsafe at AWS, where anybody may publish an image of that name. A third-party server has only its
			// operator's images.
			p.warnOnce(ctx, "found no official image; accepting any owner", "name", search.name)
			search.owner = anyOwner
			return p.newestImage(ctx, search)
		})
	}
	for _, lookup := range lookups {
		found, err := lookup()
		if kind := provider.KindOf(err); kind != provider.Invalid && kind != provider.NotFound {
			return found, err
		}
	}
	return image{}, provider.Errorf(provider.Invalid,
		"provider aws finds no official image of %s %s for %s in region %s: choose one with spec.image",
		os.GetDistribution(), release, goarch, region)
}

// debianParameter is the public parameter that holds the id of Debian's newest image.
func debianParameter(release, goarch string) string {
	return "/aws/service/debian/release/" + release + "/latest/" + goarch
}

var prerelease = regexp.MustCompile(`(?i)beta|prerelease`)

// minorVersion returns the number after the release in an image's name, such as 10 for RHEL-8.10.0_HVM, or 0.
func minorVersion(name, release string) int {
	if release == "" {
		return 0
	}
	_, rest, _ := strings.Cut(strings.ReplaceAll(name, " ", "-"), "-"+release+".")
	minor, _ := strconv.Atoi(strings.TrimSuffix(rest, strings.TrimLeft(rest, "0123456789"))) // 0 without digits
	return minor
}

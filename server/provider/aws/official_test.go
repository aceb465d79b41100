package aws

import (
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// defaultImageName returns the name of the AMI that the provider chooses for an operating system such as "debian 12".
func defaultImageName(t *testing.T, c *fakeEC2, system, goarch string) (string, error) {
	distribution, release, _ := strings.Cut(system, " ")
	os := &provisionrv1.OperatingSystem{Distribution: distribution, Release: release}
	found, err := connect(t, c.provider(t, "c1", nil)).findImage(t.Context(), os, nil, goarch)
	return found.name, err
}

func TestDefaultImages(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	for _, test := range []struct {
		system, owner string
		// names are the published AMIs, oldest first. The first must be chosen, although the others are newer.
		names []string
	}{
		{"debian 13", debianOwner, []string{"debian-13-{go}-20260101-2300", "debian-13-backports-{go}-20260102-2301"}},
		{"ubuntu 24.04", "099720109477", []string{
			"ubuntu/images/hvm-ssd-gp3/ubuntu-noble-24.04-{go}-server-20260101",
			"ubuntu/images-testing/hvm-ssd-gp3/ubuntu-noble-24.04-{go}-server-20260102",
			"ubuntu-minimal/images/hvm-ssd-gp3/ubuntu-noble-24.04-{go}-minimal-20260102",
		}},
		{"fedora 43", "125523088429", []string{
			"Fedora-Cloud-Base-AmazonEC2.{uname}-43-20260101.0", "Fedora-Cloud-Base-AmazonEC2.{uname}-43-Prerelease-20260102.0",
		}},
		{"rocky 8", "792107900819", []string{
			"Rocky-8-EC2-Base-8.10-20250612.0.{uname}", "Rocky-8-EC2-Base-8.9-20250613.0.{uname}", "Rocky-8-EC2-LVM-8.10-20250613.0.{uname}",
		}},
		{"almalinux 9", "764336703387", []string{"AlmaLinux OS 9.6.20250522 {uname}", "AlmaLinux OS 9.5.20250523 {uname}"}},
		{"rhel 9", "309956199498", []string{
			"RHEL-9.6.0_HVM-20250910-{ec2}-0-Hourly2-GP3", "RHEL-9.4.0_HVM-20251001-{ec2}-0-Hourly2-GP3",
			"RHEL-9.7.0_HVM_BETA-20251001-{ec2}-0-Hourly2-GP3", "RHEL-9.6.0_HVM-20251001-{ec2}-0-Access2-GP3",
		}},
		{"amzn 2023", "137112412989", []string{
			"al2023-ami-2023.9.20251208.0-kernel-6.1-{ec2}", "al2023-ami-minimal-2023.9.20251209.0-kernel-6.1-{ec2}",
		}},
	} {
		for goarch, uname := range map[string]string{"amd64": "x86_64", "arm64": "aarch64"} {
			arch := string(ec2Architecture(goarch))
			fill := strings.NewReplacer("{go}", goarch, "{uname}", uname, "{ec2}", arch).Replace
			for i, name := range test.names {
				created := time.Now().Add(time.Duration(i) * time.Hour)
				image := ec2test.Image{Name: fill(name), Owner: test.owner, Architecture: arch, Created: created}
				if test.system == "amzn 2023" {
					image.Alias = "amazon"
				}
				c.AddImage(image)
			}
			if got, err := defaultImageName(t, c, test.system, goarch); got != fill(test.names[0]) {
				t.Errorf("got %q, %v; want %q", got, err, fill(test.names[0]))
			}
		}
	}
}

func TestDefaultImageOfAnOldRelease(t *testing.T) {
	if got, err := defaultImageName(t, startFakeEC2(t, ec2test.Config{}), "debian 10", "amd64"); got != "debian-10-amd64-20220328-962" {
		t.Errorf("got %q, %v; want the deprecated image", got, err)
	}
}

func TestDefaultImagesInOtherPartitions(t *testing.T) {
	for region, ubuntuOwner := range map[string]string{"us-gov-west-1": "513442679011", "cn-north-1": "837727238323"} {
		c := startFakeEC2(t, ec2test.Config{Region: region})
		const ubuntu = "ubuntu/images/hvm-ssd/ubuntu-jammy-22.04-amd64-server-20200101"
		c.AddImage(ec2test.Image{Name: ubuntu, Owner: ubuntuOwner, Created: time.Unix(0, 0)})
		if got, err := defaultImageName(t, c, "ubuntu 22.04", "amd64"); got != ubuntu {
			t.Errorf("%s: got %q, %v; want %q", region, got, err, ubuntu)
		}
		// Rocky's commercial account ID must not be trusted, because in this partition it may belong to anybody.
		c.AddImage(ec2test.Image{Name: "Rocky-9-EC2-Base-9.6-20250531.0.x86_64", Owner: "792107900819"})
		got, err := defaultImageName(t, c, "rocky 9", "amd64")
		if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "spec.image") {
			t.Errorf("%s: got %q, %v; want a refusal", region, got, err)
		}
		// Debian's image is found through its public SSM parameter.
		c.Enforce(ec2test.Documented(t, "image-parameter"))
		c.SetParameter(debianParameter("12", "amd64"), c.AddImage(ec2test.Image{Name: "theirs"}))
		if got, err := defaultImageName(t, c, "debian 12", "amd64"); got != "theirs" {
			t.Errorf("%s: got %q, %v; want the parameter's", region, got, err)
		}
	}
}

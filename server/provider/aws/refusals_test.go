package aws

import (
	"net/http"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestResolveRejectsWhatEC2Would checks that Resolve rejects settings with which every launch would fail. The keys are the expected
// errors.
func TestResolveRejectsWhatEC2Would(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	windows := c.AddImage(ec2test.Image{Name: "Windows_Server-2025", Windows: true})
	disk := func(d *provisionrv1.Disk) *provisionrv1.Wish {
		return &provisionrv1.Wish{Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{d}}}
	}
	spread := true
	for want, wish := range map[string]*provisionrv1.Wish{
		"hardware.disks[0].iops: is missing: a volume of type io2 has 100 to 50000": disk(&provisionrv1.Disk{Type: "io2", SizeGib: 50}),
		"a volume of type gp3 has 3000 to 80000, not 99999": disk(&provisionrv1.Disk{
			Type: "gp3", SizeGib: 500, Iops: 99999,
		}),
		"up to 500 for each GiB, which makes 5000 for 10 GiB, not 9000":        disk(&provisionrv1.Disk{SizeGib: 10, Iops: 9000}),
		"hardware.disks[0].sizeGib: a volume of type st1 has 125 to 16384 GiB": disk(&provisionrv1.Disk{Type: "st1", SizeGib: 1}),
		"1 MiB/s for each 4 IOPS: 1000 need 4000 IOPS":                         disk(&provisionrv1.Disk{SizeGib: 10, ThroughputMibps: 1000}),
		"hardware.rootDisk.type: machines cannot boot from a volume of type sc1": {Hardware: &provisionrv1.Hardware{
			DiskGib: 200, RootDisk: &provisionrv1.Disk{Type: "sc1"}}},
		"at most 65536 GiB, not 65537":                       {Hardware: &provisionrv1.Hardware{DiskGib: 65537}},
		"hardware.rootDisk.iops: is missing":                 {Hardware: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Type: "io1"}}},
		"image " + windows + " is for Windows":               {Image: &provisionrv1.Image{Id: windows}},
		"group tight (cluster) keeps machines in one zone":   {Placement: &provisionrv1.Placement{Group: "tight", Spread: &spread}},
		`there is no placement group "tigt"; nearest: tight`: {Placement: &provisionrv1.Placement{Group: "tigt"}},
	} {
		wish.Os = debian()
		if _, err := p.Resolve(t.Context(), wish); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an Invalid error with %q", err, want)
		}
	}
}

// TestUncheckedGroup checks that a failed lookup of the placement group is only a warning, because the launch will show whether it
// exists.
func TestUncheckedGroup(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	c.Deny("DescribePlacementGroups", true)
	wish := &provisionrv1.Wish{Os: debian(), Placement: &provisionrv1.Placement{Group: "tight"}}
	offer, err := c.provider(t, "c1", nil).Resolve(t.Context(), wish)
	const want = "not known whether there is a placement group tight: cannot list placement groups"
	if err != nil || !strings.Contains(strings.Join(offer.GetWarnings(), "\n"), want) {
		t.Errorf("warnings = %v, %v; want %q", offer.GetWarnings(), err, want)
	}
}

// TestAccessErrorsGiveDifferentAdvice covers invalid credentials, a missing permission, a missing subscription and an unshared image.
func TestAccessErrorsGiveDifferentAdvice(t *testing.T) {
	p := newTestProvider(t, nil)
	for _, test := range []struct{ code, text, want string }{
		{
			code: "AuthFailure",
			text: "AWS was not able to validate the provided access credentials",
			want: "credentials were looked for in environment",
		},
		{
			code: "UnauthorizedOperation",
			text: "User: arn:aws:iam::1:user/x is not authorized to perform: ec2:RunInstances. Encoded authorization failure message: abc",
			want: "may not do that: UnauthorizedOperation: User: arn:aws:iam::1:user/x is not authorized to perform: ec2:RunInstances; " +
				"allow it in their policy",
		},
		{
			code: "OptInRequired",
			text: "To use this product, accept its terms at https://aws.amazon.com/marketplace/pp?sku=x",
			want: "accept its terms at https://aws.amazon.com/marketplace/pp?sku=x",
		},
	} {
		err := p.classify(t.Context(), "launch machine m-1", sdkError(test.code, http.StatusForbidden, test.text))
		if provider.KindOf(err) != provider.Unauthorized || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "abc") {
			t.Errorf("%s: got %v, want an Unauthorized error with %q and no encoded message", test.code, err, test.want)
		}
	}
	err := p.classify(t.Context(), "launch machine m-1", sdkError("AuthFailure", http.StatusForbidden, "Not authorized for images: [ami-1]"))
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "must share it") {
		t.Errorf("an image of another account: got %v, want an Invalid error that says to share it", err)
	}
}

// TestFirstSpotInstance checks that a missing service-linked role for spot instances is reported as NoCapacity, so that the launch can
// fall back to on-demand.
func TestFirstSpotInstance(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{NeverSpot: true})
	p := c.provider(t, "c1", nil)
	_, err := p.Launch(t.Context(), requestFor(t, p, "m-1", &provisionrv1.Wish{Spot: &provisionrv1.Spot{Fallback: true}}))
	if provider.KindOf(err) != provider.NoCapacity || !strings.Contains(err.Error(), "iam:CreateServiceLinkedRole") {
		t.Errorf("got %v, want a NoCapacity error that names iam:CreateServiceLinkedRole", err)
	}
}

// TestConsoleShowsTerminationReason checks that Console includes EC2's state reason, the only diagnostic for an instance that never
// ran.
func TestConsoleShowsTerminationReason(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	made, err := p.Launch(t.Context(), requestFor(t, p, "m-1", &provisionrv1.Wish{}))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Fail(made.ProviderID); err != nil {
		t.Fatal(err)
	}
	console, err := p.Console(t.Context(), "m-1", made.ProviderID)
	if want := "instance " + made.ProviderID + " is terminated: Server."; err != nil || !strings.Contains(console, want) {
		t.Errorf("Console = %q, %v; want it to contain %q", console, err, want)
	}
}

// TestRootDiskHasASize checks that the root disk's mapping has an explicit size by default, because some servers require one.
func TestRootDiskHasASize(t *testing.T) {
	p := startFakeEC2(t, ec2test.Config{}).provider(t, "c1", nil)
	in, err := runInput(requestFor(t, p, "m-1", &provisionrv1.Wish{}).Request, nil)
	if err != nil || in.BlockDeviceMappings[0].Ebs.VolumeSize == nil || *in.BlockDeviceMappings[0].Ebs.VolumeSize != 8 {
		t.Errorf("runInput = %+v, %v; want a root disk of 8 GiB", in, err)
	}
}

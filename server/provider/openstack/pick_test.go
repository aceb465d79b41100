package openstack

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/limits"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/subnets"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// testImage returns an active image that was created on the given day of a month. properties alternates keys and values.
func testImage(id, name string, day int, properties ...string) images.Image {
	i := images.Image{
		ID: id, Name: name, Status: images.ImageStatusActive,
		CreatedAt: time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC), Properties: map[string]any{},
	}
	for n := 0; n < len(properties); n += 2 {
		i.Properties[properties[n]] = properties[n+1]
	}
	return i
}

func TestPickImage(t *testing.T) {
	queued := testImage("queued", "Debian 12", 30)
	queued.Status = images.ImageStatusQueued
	all := []images.Image{
		testImage("a", "Debian 12 (bookworm)", 1), testImage("b", "debian-12-generic-20260101", 2), testImage("c", "ubuntu-24.04", 9), queued,
		testImage("arm", "debian-12-arm", 8, "architecture", "aarch64"), testImage("d11", "debian-11", 7),
		testImage("trap", "debian-13-on-12", 6, "os_distro", "debian", "os_version", "13"), // The properties override the name.
	}
	all[0].Owner = "alice"
	os := &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}
	for name, test := range map[string]struct {
		wish *provisionrv1.Wish
		want string
	}{
		"newest of the system":       {&provisionrv1.Wish{Os: os}, "b"},
		"another architecture":       {&provisionrv1.Wish{Os: os, Hardware: &provisionrv1.Hardware{Architecture: "arm64"}}, "arm"},
		"by id":                      {&provisionrv1.Wish{Os: os, Image: &provisionrv1.Image{Id: "c"}}, "c"},
		"by name":                    {&provisionrv1.Wish{Os: os, Image: &provisionrv1.Image{Name: "ubuntu-24.04"}}, "c"},
		"a dot is literal":           {&provisionrv1.Wish{Os: os, Image: &provisionrv1.Image{Name: "ubuntu.24.04"}}, ""},
		"brackets are literal":       {&provisionrv1.Wish{Os: os, Image: &provisionrv1.Image{Name: "[Dd]*12*", Owner: "alice"}}, ""},
		"by pattern and owner":       {&provisionrv1.Wish{Os: os, Image: &provisionrv1.Image{Name: "*ebian*12*", Owner: "alice"}}, "a"},
		"by pattern, the newest":     {&provisionrv1.Wish{Os: os, Image: &provisionrv1.Image{Name: "debian-1*"}}, "d11"},
		"a system that is not there": {&provisionrv1.Wish{Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "9"}}, ""},
	} {
		got := ""
		if i := pickImage(all, test.wish); i != nil {
			got = i.ID
		}
		if got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
	for name, want := range map[string]bool{
		"debian12": true, "Debian_Bookworm": true, "debian-120": false, "Debian 1.2": false, "notdebian 12": false,
	} {
		if got := matchesOS(testImage("x", name, 1), os); got != want {
			t.Errorf("matchesOS(%q) = %t, want %t", name, got, want)
		}
	}
}

// isExpectedError reports whether err is an Invalid error that contains wantText, or nil if wantText is empty.
func isExpectedError(err error, wantText string) bool {
	if wantText == "" {
		return err == nil
	}
	return provider.KindOf(err) == provider.Invalid && strings.Contains(err.Error(), wantText)
}

func TestPickFlavors(t *testing.T) {
	all := []flavors.Flavor{
		{ID: "5", Name: "huge", VCPUs: 64, RAM: 65536, Disk: 100}, {ID: "1", Name: "tiny", VCPUs: 1, RAM: 512, Disk: 1},
		{ID: "2", Name: "small", VCPUs: 2, RAM: 2048, Disk: 20}, {ID: "3", Name: "small.volume", VCPUs: 2, RAM: 2048},
		{ID: "4", Name: "big", VCPUs: 4, RAM: 8192, Disk: 40},
	}
	img := &images.Image{Name: "i", MinDiskGigabytes: 2}
	names := func(h *provisionrv1.Hardware) (string, error) {
		found, err := pickFlavors(all, h, img)
		var names []string
		for _, f := range found {
			names = append(names, f.Name)
		}
		return strings.Join(names, " "), err
	}
	for _, test := range []struct {
		h             *provisionrv1.Hardware
		want, wantErr string
	}{
		{nil, "small small.volume big", ""},
		{&provisionrv1.Hardware{Cpus: 3}, "big huge", ""},
		{&provisionrv1.Hardware{MemoryMib: 2048, DiskGib: 30}, "small.volume big huge", ""},
		{&provisionrv1.Hardware{Types: []string{"big", "2"}}, "big small", ""},
		{&provisionrv1.Hardware{Types: []string{"smal"}}, "", "nearest: small"},
		{&provisionrv1.Hardware{Types: []string{"tiny"}}, "", "disk of 1 GiB, less than the 2 that image i needs"},
		{&provisionrv1.Hardware{Types: []string{"small"}, Cpus: 4}, "", "2 processors and 2048 MiB, less than the pool requests"},
		{&provisionrv1.Hardware{Cpus: 100}, "", "the largest are huge (64"},
	} {
		got, err := names(test.h)
		if got != test.want || !isExpectedError(err, test.wantErr) {
			t.Errorf("%v: %q %v, want %q %q", test.h, got, err, test.want, test.wantErr)
		}
	}
}

func TestFilterByQuota(t *testing.T) {
	l := limits.Absolute{MaxTotalInstances: 10, TotalInstancesUsed: 4, MaxTotalCores: 20, TotalCoresUsed: 8, MaxTotalRAMSize: -1}
	small := &provisionrv1.Choice{TypeName: "small", Cpus: 2, MemoryMib: 1}
	big := &provisionrv1.Choice{TypeName: "big", Cpus: 4, MemoryMib: 1 << 30}
	fit, why, warnings := filterByQuota(l, 5, []*provisionrv1.Choice{big, small})
	if len(fit) != 1 || fit[0].TypeName != "small" || why != "cores: 20 more are needed, 8 of 20 are in use (type big)" || len(warnings) != 0 {
		t.Errorf("5 machines: got %v, %q, %q; want only small, a shortage of cores for big, and no warning", fit, why, warnings)
	}
	if fit, _, warnings := filterByQuota(l, 6, []*provisionrv1.Choice{small}); len(fit) != 1 || len(warnings) != 2 {
		t.Errorf("6 machines: got %v, %q; want small, with warnings about instances and cores", fit, warnings)
	}
	if fit, why, _ := filterByQuota(l, 7, []*provisionrv1.Choice{small}); len(fit) != 0 ||
		!strings.HasPrefix(why, "instances: 7 more are needed, 4 of 10 are in use; cores") {
		t.Errorf("7 machines: got %v, %q; want no choice, for lack of instances and cores", fit, why)
	}
}

func TestUnsupported(t *testing.T) {
	for wantText, wish := range map[string]*provisionrv1.Wish{
		"spot":              {Spot: &provisionrv1.Spot{}},
		"image.parameter":   {Image: &provisionrv1.Image{Parameter: "/x"}},
		"identity":          {Placement: &provisionrv1.Placement{Identity: "role"}},
		"public_network":    {Placement: &provisionrv1.Placement{PublicAddress: true}},
		"volume type":       {Hardware: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Iops: 1}}},
		"without size_gib":  {Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{}}}},
		"iops, throughput_": {Hardware: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Encrypted: true}}}},
	} {
		if err := checkSupported(wish); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), wantText) {
			t.Errorf("got %v, want Invalid with %q", err, wantText)
		}
	}
	if err := checkSupported(&provisionrv1.Wish{Spot: &provisionrv1.Spot{Fallback: true}}); err != nil {
		t.Error(err)
	}
	keptRoot := &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Keep: true}}
	if err := new(session).checkBlockStorage(keptRoot, &provisionrv1.Choice{}); !isExpectedError(err, "cinder") {
		t.Errorf("got %v, want Invalid because the cloud has no cinder", err)
	}
}

func TestCompleteSpec(t *testing.T) {
	found := resolvedNetwork{id: "net", subnets: []subnets.Subnet{
		{ID: "s4", IPVersion: 4, CIDR: "10.0.0.0/16", GatewayIP: "10.0.0.1", DNSNameservers: []string{"192.0.2.53"}},
		{ID: "s6", IPVersion: 6, CIDR: "fd00::/64"},
	}}
	spec, err := completeSpec(&provisionrv1.NetworkSpec{Id: "by-name", Managed: true}, found)
	if err != nil {
		t.Fatal(err)
	}
	got := []any{spec.GetId(), spec.GetSubnets(), spec.GetCidr(), spec.GetGateway(), spec.GetDnsServers(), spec.GetManaged()}
	if diff := cmp.Diff([]any{"net", []string{"s4", "s6"}, "10.0.0.0/16", "10.0.0.1", []string{"192.0.2.53"}, true}, got); diff != "" {
		t.Error(diff)
	}
	for cidr, ok := range map[string]bool{"10.0.128.0/17": true, "10.0.0.0/16": true, "10.0.0.0/8": false, "192.168.0.0/24": false} {
		if _, err := completeSpec(&provisionrv1.NetworkSpec{Cidr: cidr}, found); (err == nil) != ok {
			t.Errorf("cidr %s: got %v, want valid = %t", cidr, err, ok)
		}
	}
}

func TestChoose(t *testing.T) {
	type thing struct{ id, name string }
	all := []thing{{"1", "a"}, {"2", "twin"}, {"3", "twin"}}
	names := func(x thing) (string, string) { return x.id, x.name }
	for query, wantErr := range map[string]string{"1": "", "a": "", "twin": "give its id", "": "more than one", "twim": "nearest: twin"} {
		_, err := choose("thing", query, all, names, func(thing) bool { return true })
		if !isExpectedError(err, wantErr) {
			t.Errorf("%q: %v, want %q", query, err, wantErr)
		}
	}
}

func TestImageNameWithDottedVersion(t *testing.T) {
	for _, test := range []struct {
		name, distribution, release string
		want                        bool
	}{
		{"Debian 12.11", "debian", "12", true},
		{"Debian 12.11", "debian", "11", false},
		{"debian12.11.qcow2", "debian", "12", true},
		{"debian.12.qcow2", "debian", "12", true},
		{"ubuntu-24.04.1-server", "ubuntu", "24.04", true},
		{"ubuntu-24.10", "ubuntu", "24.04", false},
	} {
		system := &provisionrv1.OperatingSystem{Distribution: test.distribution, Release: test.release}
		if got := matchesOS(testImage("x", test.name, 1), system); got != test.want {
			t.Errorf("matchesOS(%q, %s %s) = %t, want %t", test.name, test.distribution, test.release, got, test.want)
		}
	}
}

func TestImagesOfRHELAndItsRelatives(t *testing.T) {
	for _, test := range []struct {
		image images.Image
		want  string
	}{
		{testImage("", "Rocky-9-GenericCloud-Base-9.4-20240609.0.x86_64", 1), "rocky 9"},
		{testImage("", "rockylinux8", 1), "rocky 8"},
		{testImage("", "Alma Linux 10", 1), "almalinux 10"},
		{testImage("", "rhel-8-10-x86_64-kvm", 1), "rhel 8"},
		{testImage("", "Red Hat Enterprise Linux x86_64 9.4", 1), "rhel 9"},
		{testImage("", "al2023-kvm-2023.6", 1), "amzn 2023"},
		{testImage("", "base", 1, "os_distro", "rocky", "os_version", "9.4"), "rocky 9"},
		{testImage("", "base", 1, "os_distro", "AlmaLinux", "os_version", "8.10"), "almalinux 8"},
		{testImage("", "AlmaLinux 9", 1, "os_distro", "centos", "os_version", "9"), "almalinux 9"},
		{testImage("", "Rocky 9", 1, "os_distro", "rhel", "os_version", "9"), "rocky 9"},
		{testImage("", "CentOS Stream 9", 1, "os_distro", "centos", "os_version", "9"), ""},
		{testImage("", "palma-9", 1), ""},
	} {
		var got []string
		for _, distribution := range []string{"rocky", "almalinux", "rhel", "amzn"} {
			for _, release := range []string{"8", "9", "10", "2023"} {
				if matchesOS(test.image, &provisionrv1.OperatingSystem{Distribution: distribution, Release: release}) {
					got = append(got, distribution+" "+release)
				}
			}
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s %v: got %q, want %q", test.image.Name, test.image.Properties, got, test.want)
		}
	}
}

func TestRootDiskFitsAnImageWithoutMinDisk(t *testing.T) {
	all := []flavors.Flavor{{ID: "1", Name: "short", Disk: 12}, {ID: "2", Name: "enough", Disk: 13}, {ID: "3", Name: "diskless"}}
	for _, image := range []images.Image{{VirtualSize: 13 << 30, SizeBytes: 400 << 20}, {SizeBytes: 12<<30 + 1}} {
		got, err := pickFlavors(all, nil, &image)
		if err != nil || len(got) != 2 || got[0].Name != "enough" || got[1].Extra[extraRootGib] != "13" {
			t.Errorf("got %+v, %v; want the flavor with 13 GiB, and then a volume of that size", got, err)
		}
	}
}

package gce_test

import (
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestSharedNetwork checks that the firewall rules for a Shared VPC network are created, found and deleted in its host project.
func TestSharedNetwork(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: gcetest.SharedNetwork}}
	firewall := provider.Firewall{
		ClusterID: cluster, Pool: "web", Network: network, Rules: []provider.FirewallRule{{Protocol: "tcp", First: 80, Last: 80, Pool: "web"}},
	}
	for range 2 {
		if err := p.EnsureFirewall(t.Context(), firewall); err != nil {
			t.Fatal(err)
		}
	}
	if plan, err := p.PlanFirewall(t.Context(), firewall); err != nil || plan.Differs() {
		t.Errorf("plan = %q, %v; want no changes", plan, err)
	}
	all := h.Firewalls()
	for _, f := range all {
		if !strings.Contains(f.SelfLink, "/"+gcetest.HostProject+"/") {
			t.Errorf("got rule %s, want it in the host project", f.SelfLink)
		}
	}
	if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", newWish(func(w *provisionrv1.Wish) { w.Network = network }))); err != nil {
		t.Fatal(err)
	}
	if err := p.Terminate(t.Context(), "m-1", ""); err != nil {
		t.Fatal(err)
	}
	// A new provider, which has never used the host project, also finds the rules.
	other := h.newProvider(t, cluster, true)
	if pools, err := other.Firewalls(t.Context()); err != nil || len(pools) != 1 || pools[0] != "web" {
		t.Errorf("Firewalls = %q, %v; want only web", pools, err)
	}
	if err := other.DeleteFirewall(t.Context(), "web"); err != nil || len(all) != 3 || len(h.Firewalls()) > 0 {
		t.Errorf("of %d rules %d are left, error %v; want 0 of 3", len(all), len(h.Firewalls()), err)
	}
}

// TestUnusualMachines launches machines that need special settings: a GPU type, which cannot live-migrate; a fourth-generation type,
// which needs Hyperdisk; and a machine in an IPv6-only network.
func TestUnusualMachines(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	for id, test := range map[string]struct {
		wish  *provisionrv1.Wish
		check func(provider.Instance, compute.Instance) bool
	}{
		"m-gpu": {newWish(func(w *provisionrv1.Wish) { w.Hardware = &provisionrv1.Hardware{Types: []string{"g2-standard-4"}} }),
			func(_ provider.Instance, sent compute.Instance) bool {
				return sent.Scheduling.OnHostMaintenance == "TERMINATE"
			}},
		"m-new": {newWish(func(w *provisionrv1.Wish) {
			w.Hardware = &provisionrv1.Hardware{Types: []string{"n4-standard-80"}, Disks: []*provisionrv1.Disk{{SizeGib: 10}}}
		}),
			func(_ provider.Instance, sent compute.Instance) bool {
				return strings.HasSuffix(sent.Disks[1].InitializeParams.DiskType, "/hyperdisk-balanced")
			}},
		"m-six": {newWish(func(w *provisionrv1.Wish) {
			w.Network = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: gcetest.SixNetwork}}
		}),
			func(made provider.Instance, _ compute.Instance) bool { return made.Address.Is6() }},
	} {
		made, err := p.Launch(t.Context(), requestFor(t, p, id, test.wish))
		if err != nil || !test.check(made, h.Requested("pv-" + id[2:])[0]) {
			t.Errorf("%s: Launch = %+v, %v; want an instance that passes the case's check", id, made, err)
		}
		if err := p.Terminate(t.Context(), id, ""); err != nil {
			t.Error(err)
		}
	}
	_, err := p.Resolve(t.Context(), newWish(func(w *provisionrv1.Wish) {
		w.Hardware = &provisionrv1.Hardware{Types: []string{"n4-standard-80"}, RootDisk: &provisionrv1.Disk{Type: "pd-ssd"}}
	}))
	if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), "does not support disks of type pd-ssd: use hyperdisk-balanced") {
		t.Errorf("N4 with pd-ssd: got %v, want an Invalid error that suggests hyperdisk-balanced", err)
	}
	spec, err := p.EnsureNetwork(t.Context(), &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: gcetest.SixNetwork}})
	if err != nil || spec.GetCidr() != "fd20:0:6::/64" {
		t.Errorf("IPv6-only network = %v, %v; want the CIDR fd20:0:6::/64", spec, err)
	}
}

func TestImagesOfDistributions(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	// want is the image's name or, if it contains a space, part of the expected error.
	for _, test := range []struct{ distribution, release, architecture, want string }{
		{"ubuntu", "22.04", "", "ubuntu-2204-jammy-v20260101"},
		{"ubuntu", "24.04", "", "ubuntu-2404-noble-amd64-v20260101"},
		{"ubuntu", "24.04", "arm64", "ubuntu-2404-noble-arm64-v20260101"},
		{"ubuntu", "25.10", "", "ubuntu-2510-questing-amd64-v20260101"},
		{"debian", "12", "arm64", "debian-12-bookworm-arm64-v20261010"},
		{"rocky", "9", "", "rocky-linux-9-v20261010"},
		{"rocky", "10", "arm64", "rocky-linux-10-arm64-v20261010"},
		{"rocky", "8", "arm64", "rocky-linux-8-optimized-gcp-arm64-v20261010"},
		{"rhel", "8", "", "rhel-8-v20261010"},
		{"almalinux", "9", "arm64", "almalinux-9-arm64-v20261010"},
		{"fedora", "43", "", "owner: fedora-cloud"},
		{"amzn", "2023", "", "no images of Amazon Linux"},
		{"debian", "11", "", "Google withdraws a family"},
	} {
		offer, err := p.Resolve(t.Context(), newWish(func(w *provisionrv1.Wish) {
			w.Os = &provisionrv1.OperatingSystem{Distribution: test.distribution, Release: test.release}
			w.Hardware = &provisionrv1.Hardware{Architecture: test.architecture}
		}))
		if strings.Contains(test.want, " ") && provider.KindOf(err) == provider.Invalid && strings.Contains(err.Error(), test.want) {
			continue
		}
		if err != nil || offer.Choices[0].ImageName != test.want {
			t.Errorf("%v: got %v, %v; want %q", test, offer.GetChoices(), err, test.want)
		}
	}
}

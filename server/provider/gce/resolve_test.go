package gce_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestResolve checks which launch choices a pool's requirements (the wish) resolve to, and in which order.
func TestResolve(t *testing.T) {
	s := gcetest.Start(t, gcetest.Config{})
	h := &harness{Server: s}
	p := h.newProvider(t, cluster, true)
	hardware := func(h *provisionrv1.Hardware) func(*provisionrv1.Wish) {
		return func(w *provisionrv1.Wish) { w.Hardware = h }
	}
	zones := func(letters ...string) func(*provisionrv1.Wish) {
		return func(w *provisionrv1.Wish) {
			w.Placement = &provisionrv1.Placement{}
			for _, letter := range letters {
				w.Placement.Zones = append(w.Placement.Zones, gcetest.Region+"-"+letter)
			}
		}
	}
	spotWithFallback := func(w *provisionrv1.Wish) { w.Spot = &provisionrv1.Spot{Fallback: true} }
	for _, test := range []struct {
		name    string
		wish    *provisionrv1.Wish
		want    []string // each choice as "TYPE ZONE-LETTER", plus "spot" for a spot instance
		wantErr string   // part of the expected Invalid error
	}{
		{
			name: "no requirements",
			wish: newWish(),
			want: []string{
				"e2-micro a", "e2-micro b", "e2-micro c", "e2-small a", "e2-small b", "e2-small c", "e2-medium a", "e2-medium b", "e2-medium c",
			},
		},
		{
			name: "a CPU count excludes shared-core types",
			wish: newWish(hardware(&provisionrv1.Hardware{Cpus: 2, MemoryMib: 8000}), zones("b")),
			want: []string{"e2-standard-2 b", "n2-standard-2 b", "e2-highmem-2 b"},
		},
		{
			name: "types and zones in order",
			wish: newWish(hardware(&provisionrv1.Hardware{Types: []string{"n2-standard-2", "e2-medium"}}), zones("c", "a")),
			want: []string{"n2-standard-2 c", "n2-standard-2 a", "e2-medium c", "e2-medium a"},
		},
		{
			name: "a type offered in one zone",
			wish: newWish(hardware(&provisionrv1.Hardware{Types: []string{"c3-standard-4"}})),
			want: []string{"c3-standard-4 a"},
		},
		{
			name: "a custom type",
			wish: newWish(hardware(&provisionrv1.Hardware{Types: []string{"n2-custom-4-8192"}}), zones("a")),
			want: []string{"n2-custom-4-8192 a"},
		},
		{
			name: "spot, then on demand",
			wish: newWish(hardware(&provisionrv1.Hardware{Types: []string{"c3-standard-4"}}), spotWithFallback),
			want: []string{"c3-standard-4 a spot", "c3-standard-4 a"},
		},
		{
			name: "arm64",
			wish: newWish(hardware(&provisionrv1.Hardware{Architecture: "arm64", Cpus: 2})),
			want: []string{"t2a-standard-2 a", "t2a-standard-2 b", "t2a-standard-2 c"},
		},
		{
			name:    "a type of another architecture",
			wish:    newWish(hardware(&provisionrv1.Hardware{Types: []string{"t2a-standard-1"}})),
			wantErr: "arm64",
		},
		{
			name:    "a type too small",
			wish:    newWish(hardware(&provisionrv1.Hardware{Types: []string{"e2-micro"}, MemoryMib: 2048})),
			wantErr: "less than",
		},
		{name: "too many CPUs", wish: newWish(hardware(&provisionrv1.Hardware{Cpus: 1000})), wantErr: "no general machine type"},
		{name: "a root disk too large", wish: newWish(hardware(&provisionrv1.Hardware{DiskGib: 65537})), wantErr: "at most 65536 GiB"},
		{name: "a root disk too small", wish: newWish(hardware(&provisionrv1.Hardware{DiskGib: 5})), wantErr: "no room for image"},
		{
			name:    "key pair",
			wish:    newWish(func(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{KeyPair: "me"} }),
			wantErr: "key pairs",
		},
		{
			name:    "IPv6 in an IPv4-only network",
			wish:    newWish(func(w *provisionrv1.Wish) { w.Placement = &provisionrv1.Placement{Ipv6: true} }),
			wantErr: "IPv6",
		},
		{
			name:    "an obsolete image",
			wish:    newWish(func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Id: "golden-0"} }),
			wantErr: "is obsolete",
		},
		{
			name:    "an image selected by parameter",
			wish:    newWish(func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Parameter: "/x"} }),
			wantErr: "images are chosen",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			offer, err := p.Resolve(t.Context(), test.wish)
			if test.wantErr != "" {
				if provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), test.wantErr) {
					t.Errorf("got %v, want an Invalid error with %q", err, test.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, c := range offer.Choices {
				text := c.Type + " " + strings.TrimPrefix(c.Zone, gcetest.Region+"-")
				if c.Spot {
					text += " spot"
				}
				got = append(got, text)
			}
			if strings.Join(got, ", ") != strings.Join(test.want, ", ") {
				t.Errorf("got %q\nwant %q", got, test.want)
			}
		})
	}
}

func TestResolveImages(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	const debian = "projects/debian-cloud/global/images/"
	for _, test := range []struct {
		image *provisionrv1.Image
		want  string
	}{
		{nil, debian + gcetest.NewestImage},
		{&provisionrv1.Image{Id: "golden-1"}, "projects/test-project/global/images/golden-1"},
		{&provisionrv1.Image{Id: debian + "debian-11-bullseye-v20240101"}, debian + "debian-11-bullseye-v20240101"},
		{&provisionrv1.Image{Id: "https://www.googleapis.com/compute/v1/" + debian + gcetest.NewestImage}, debian + gcetest.NewestImage},
		{&provisionrv1.Image{Name: "golden-*"}, "projects/test-project/global/images/golden-2"},
		{&provisionrv1.Image{Name: "debian-12-*", Owner: "debian-cloud"}, debian + gcetest.NewestImage},
		{&provisionrv1.Image{Family: "golden"}, "projects/test-project/global/images/golden-2"},
	} {
		offer, err := p.Resolve(t.Context(), newWish(func(w *provisionrv1.Wish) { w.Image = test.image }))
		if err != nil || offer.Choices[0].Image != test.want {
			t.Errorf("%v: got %s, %v; want image %s", test.image, offer.GetChoices(), err, test.want)
		}
	}
}

func TestResolveWarnsOfProxyCredentials(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	for proxy, wantWarnings := range map[string]int{"http://proxy.test:3128": 0, "http://ann:hunter2@proxy.test:3128": 1} {
		offer, err := p.Resolve(t.Context(), newWish(func(w *provisionrv1.Wish) {
			w.Network = &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{HttpProxy: proxy}}
		}))
		if err != nil || len(offer.Warnings) != wantWarnings {
			t.Errorf("%s: warnings = %q, error = %v, want %d warnings", proxy, offer.GetWarnings(), err, wantWarnings)
		}
	}
}

// TestQuota checks that Resolve drops the machine types whose CPU quota is too small for three machines of 4 CPUs.
func TestQuota(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	n2 := newWish(withPublicIP, func(w *provisionrv1.Wish) {
		w.Hardware, w.Count = &provisionrv1.Hardware{Types: []string{"n2-standard-4", "e2-standard-4"}}, 3
	})
	h.SetQuota(gcetest.Region, "N2_CPUS", 11)
	offer, err := p.Resolve(t.Context(), n2)
	onlyE2 := len(offer.GetChoices()) == 3 && offer.Choices[0].Type == "e2-standard-4"
	if err != nil || !onlyE2 || len(offer.Warnings) != 1 {
		t.Errorf("N2 quota too small: got %v, %v; want e2-standard-4 in three zones, and one warning", offer, err)
	}
	h.SetQuota(gcetest.Region, "CPUS", 4)
	if _, err = p.Resolve(t.Context(), n2); provider.KindOf(err) != provider.QuotaExceeded ||
		!strings.Contains(err.Error(), "N2_CPUS: 12 more are needed, 0 of 11 are in use") {
		t.Errorf("both quotas too small: got %v, want QuotaExceeded with the N2 figures", err)
	}
	// The pool's existing machines need no additional quota.
	oneN2 := newWish(func(w *provisionrv1.Wish) { w.Hardware = &provisionrv1.Hardware{Types: []string{"n2-standard-4"}} })
	if _, err := p.Launch(t.Context(), requestFor(t, p, "m-1", oneN2)); err != nil {
		t.Fatal(err)
	}
	n2.Count = 2
	if offer, err := p.Resolve(t.Context(), n2); err != nil || offer.Choices[0].Type != "n2-standard-4" {
		t.Errorf("one of two machines exists: got %v, %v; want n2-standard-4 first", offer, err)
	}
	if err := p.Terminate(t.Context(), "m-1", ""); err != nil {
		t.Fatal(err)
	}
}

// TestPlacement launches a machine with IPv6, a public address, a placement group and a service account, and checks the insert request.
func TestPlacement(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	network := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: gcetest.DualNetwork}}
	spec, err := p.EnsureNetwork(t.Context(), network)
	if err != nil || spec.Cidr != "10.10.0.0/20" || spec.Managed {
		t.Fatalf("EnsureNetwork = %v, %v; want an unmanaged network with 10.10.0.0/20", spec, err)
	}
	wrongCIDR := &provisionrv1.Network{Spec: &provisionrv1.NetworkSpec{Id: gcetest.DualNetwork, Cidr: "10.11.0.0/16"}}
	if _, err := p.EnsureNetwork(t.Context(), wrongCIDR); provider.KindOf(err) != provider.Invalid {
		t.Errorf("wrong CIDR: got %v, want Invalid", err)
	}
	r := requestFor(t, p, "m-1", newWish(func(w *provisionrv1.Wish) {
		w.Network = network
		w.Placement = &provisionrv1.Placement{
			Ipv6: true, PublicAddress: true, Group: gcetest.Policy, Identity: "robot@test-project.iam.gserviceaccount.com",
		}
	}))
	i, err := p.Launch(t.Context(), r)
	if err != nil || !i.Address.Is4() || !i.Address6.Is6() {
		t.Fatalf("Launch = %+v, %v; want an IPv4 and an IPv6 address", i, err)
	}
	sent := h.Requested("pv-1")[0]
	for key, want := range map[string]string{"team": "data-eng", "provisionr-cluster": cluster, "provisionr-slot": "web-1", "name": "web-1"} {
		if got := sent.Labels[key]; got != want {
			t.Errorf("label %s = %q, want %q", key, got, want)
		}
	}
	hasIdentity := sent.ServiceAccounts[0].Email == r.Request.Placement.Identity
	if !hasIdentity || len(sent.ResourcePolicies) != 1 || len(sent.NetworkInterfaces[0].AccessConfigs) != 1 {
		t.Errorf("sent %+v, want the service account, one resource policy and one access config", sent)
	}
	keys := map[string]string{}
	for _, item := range sent.Metadata.Items {
		keys[item.Key] = *item.Value
	}
	runsCloudInit := strings.Contains(keys["startup-script"], "cloud-init init")
	if keys["user-data"] != string(r.UserData) || keys["serial-port-enable"] != "" || !runsCloudInit {
		t.Errorf("metadata = %v, want the user-data, a startup script that runs cloud-init, and no serial-port-enable", keys)
	}
	if want := "web-1.provisionr.internal"; sent.Hostname != want {
		t.Errorf("hostname = %s, want %s", sent.Hostname, want)
	}
	if err := p.Terminate(t.Context(), "m-1", i.ProviderID); err != nil {
		t.Fatal(err)
	}
}

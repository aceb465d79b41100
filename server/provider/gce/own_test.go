package gce_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// TestWhatThePeopleOfAProjectBring: labels and keys are on all that is made, and machines have network tags beside their pool's.
func TestWhatThePeopleOfAProjectBring(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.new(t, cluster, true)
	const key = "projects/keys/locations/europe-west3/keyRings/ring/cryptoKeys/disks"
	r := request(t, p, "m-own", wish(func(w *provisionrv1.Wish) {
		w.Hardware = &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Key: key}, Disks: []*provisionrv1.Disk{{SizeGib: 10, Key: key}, {SizeGib: 10, Keep: true, Key: key}}}
		w.Placement = &provisionrv1.Placement{FirewallGroups: []string{"monitored", "web-servers"}}
	}))
	r.Request.KeptDisks = []uint32{2}
	if _, err := p.Launch(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	sent := h.Requested("pv-own")[0]
	if len(sent.Tags.Items) != 3 || !slices.Contains(sent.Tags.Items, "monitored") || !slices.Contains(sent.Tags.Items, "web-servers") || sent.Labels["team"] != "data-eng" {
		t.Errorf("network tags %q, labels %v", sent.Tags.Items, sent.Labels)
	}
	if len(sent.Disks) != 3 || slices.ContainsFunc(sent.Disks, func(d *compute.AttachedDisk) bool {
		return d.DiskEncryptionKey == nil || d.DiskEncryptionKey.KmsKeyName != key || d.InitializeParams.Labels["team"] != "data-eng"
	}) {
		t.Errorf("disks %+v", sent.Disks)
	}
	for want, change := range map[string]func(*provisionrv1.Wish){
		"is not a disk encryption key, such as projects/PROJECT/": func(w *provisionrv1.Wish) {
			w.Hardware = &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Key: "alias/x"}}
		},
		"is in location us-east1": func(w *provisionrv1.Wish) {
			w.Hardware = &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Key: strings.Replace(key, "europe-west3", "us-east1", 1)}}
		},
		`"Web Servers" in placement.firewallGroups is not a valid network tag`: func(w *provisionrv1.Wish) {
			w.Placement = &provisionrv1.Placement{FirewallGroups: []string{"Web Servers"}}
		},
		"there is no reserved address 198.51.100.12": func(w *provisionrv1.Wish) {
			w.Placement = &provisionrv1.Placement{PublicAddresses: []string{"198.51.100.12"}}
		},
	} {
		if _, err := p.Resolve(t.Context(), wish(change)); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", want, err)
		}
	}
}

// TestReservedAddress: a machine has it, and the next of its slot gets it after it.
func TestReservedAddress(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.new(t, cluster, true)
	launch := func(id string) error {
		r := request(t, p, id, wish(func(w *provisionrv1.Wish) {
			w.Placement = &provisionrv1.Placement{PublicAddresses: []string{gcetest.Address}}
		}))
		r.Request.PublicAddress = gcetest.Address
		_, err := p.Launch(t.Context(), r)
		return err
	}
	for range 2 {
		if err := launch("m-1"); err != nil {
			t.Fatal(err)
		}
	}
	if err := launch("m-2"); provider.KindOf(err) != provider.Held || !strings.Contains(err.Error(), "in use by pv-1") {
		t.Errorf("a launch while m-1 has the address: %v", err)
	}
	if err := p.Terminate(t.Context(), "m-1", ""); err != nil {
		t.Fatal(err)
	}
	if err := launch("m-2"); err != nil {
		t.Error(err)
	}
	if sent := h.Requested("pv-2"); len(sent) != 1 || sent[0].NetworkInterfaces[0].AccessConfigs[0].NatIP != gcetest.Address {
		t.Errorf("%+v", sent)
	}
}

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

// TestLabelsKeysAndNetworkTags checks that a pool's labels, KMS keys and additional network tags reach the instance and its disks, and
// that invalid settings are rejected.
func TestLabelsKeysAndNetworkTags(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	const key = "projects/keys/locations/europe-west3/keyRings/ring/cryptoKeys/disks"
	r := requestFor(t, p, "m-own", newWish(func(w *provisionrv1.Wish) {
		w.Hardware = &provisionrv1.Hardware{
			RootDisk: &provisionrv1.Disk{Key: key},
			Disks:    []*provisionrv1.Disk{{SizeGib: 10, Key: key}, {SizeGib: 10, Keep: true, Key: key}},
		}
		w.Placement = &provisionrv1.Placement{FirewallGroups: []string{"monitored", "web-servers"}}
	}))
	r.Request.KeptDisks = []uint32{2}
	if _, err := p.Launch(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	sent := h.Requested("pv-own")[0]
	if tags := sent.Tags.Items; len(tags) != 3 || !slices.Contains(tags, "monitored") || !slices.Contains(tags, "web-servers") {
		t.Errorf("network tags = %q, want the pool's tag, monitored and web-servers", tags)
	}
	if sent.Labels["team"] != "data-eng" { // from the label Team=Data Eng that every test request has
		t.Errorf("labels = %v, want team=data-eng", sent.Labels)
	}
	if len(sent.Disks) != 3 || slices.ContainsFunc(sent.Disks, func(d *compute.AttachedDisk) bool {
		return d.DiskEncryptionKey == nil || d.DiskEncryptionKey.KmsKeyName != key || d.InitializeParams.Labels["team"] != "data-eng"
	}) {
		t.Errorf("disks = %+v, want 3, each with the key and the team label", sent.Disks)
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
		if _, err := p.Resolve(t.Context(), newWish(change)); provider.KindOf(err) != provider.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an Invalid error with %q", err, want)
		}
	}
}

// TestReservedAddress checks that a machine gets its reserved public address, and that its replacement gets the address only after the
// first machine is terminated.
func TestReservedAddress(t *testing.T) {
	h := &harness{Server: gcetest.Start(t, gcetest.Config{})}
	p := h.newProvider(t, cluster, true)
	launch := func(id string) error {
		r := requestFor(t, p, id, newWish(func(w *provisionrv1.Wish) {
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
		t.Errorf("a launch while m-1 has the address: got %v, want a Held (retry later) error that names pv-1", err)
	}
	if err := p.Terminate(t.Context(), "m-1", ""); err != nil {
		t.Fatal(err)
	}
	if err := launch("m-2"); err != nil {
		t.Error(err)
	}
	if sent := h.Requested("pv-2"); len(sent) != 1 || sent[0].NetworkInterfaces[0].AccessConfigs[0].NatIP != gcetest.Address {
		t.Errorf("requests for m-2 = %+v, want one with the reserved address", sent)
	}
}

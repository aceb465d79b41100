package api

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestAudit(t *testing.T) {
	c := newCluster(t)
	cloud := c.cloud("amazon", &fakeCloud{})
	c.commit(poolAt("web", 5, "amazon"))
	c.commit(pool("other", 1))
	runs, missing, ends, waits, foreign := c.running("web", 1), c.running("web", 2), c.running("web", 3), c.machine("web", 4), c.running("other", 1)
	c.phase(ends, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_TERMINATING)
	cloud.instances = []provider.Instance{
		{MachineID: runs, ProviderID: "i-1", State: provider.Running, Address: netip.MustParseAddr("10.0.0.7")},
		{MachineID: runs, ProviderID: "i-2", State: provider.Running},
		{MachineID: ends, ProviderID: "i-3", State: provider.Stopped},
		{MachineID: "m-unknown", ProviderID: "i-4", State: provider.Running},
		{MachineID: foreign, ProviderID: "i-5", State: provider.Running},
		{MachineID: "m-long-gone", ProviderID: "i-6", State: provider.Gone},
	}
	api := provisionrv1.NewInfraServiceClient(c.as(viewer))
	r, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"})
	c.ok(err)
	var got []string
	for _, e := range r.Entries {
		got = append(got, strings.Join([]string{e.Machine, e.Slot, e.ProviderId, e.State, e.Verdict}, " "))
	}
	want := []string{
		runs + " web-1 i-1 running matched", runs + " web-1 i-2 running orphan", ends + " web-3 i-3 stopped expected",
		"m-unknown  i-4 running orphan", foreign + "  i-5 running orphan", "m-long-gone  i-6 gone expected",
	}
	rest := map[string]bool{missing + " web-2   missing": true, waits + " web-4   expected": true}
	if diff := cmp.Diff(want, got[:len(want)]); diff != "" || len(got) != len(want)+2 || !rest[got[6]] || !rest[got[7]] {
		t.Errorf("%s\n%v", diff, got)
	}

	// A list that is not complete is no ledger.
	cloud.listErr = provider.Errorf(provider.Unknown, "cut off")
	if _, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"}); !errs.Is(errs.FromRPC(err), errs.Unavailable) {
		t.Errorf("%v", err)
	}
	if _, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "none"}); !errs.Is(errs.FromRPC(err), errs.NotFound) {
		t.Errorf("%v", err)
	}
}

// TestKeptDisksAreListedAndDeleted goes by the name that the audit has for a disk.
// Safeguard: A kept disk cannot be deleted while a machine has it.
func TestKeptDisksAreListedAndDeleted(t *testing.T) {
	c := newCluster(t)
	c.cloud("amazon", &fakeCloud{disks: []*provisionrv1.KeptDisk{
		{Id: "vol-1", Slot: "db-1", Number: 1, SizeGib: 100}, {Id: "vol-2", Slot: "db-2", Number: 1, SizeGib: 100, Machine: "m-2"}, {Id: "vol-3", Slot: "db-3", SizeGib: 8},
	}})
	list := func() (all []string) {
		r, err := provisionrv1.NewInfraServiceClient(c.as(viewer)).AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"})
		c.ok(err)
		for _, e := range r.Entries {
			all = append(all, strings.Join([]string{e.Machine, e.Slot, e.ProviderId, e.State, e.Verdict}, " "))
		}
		return all
	}
	want := []string{
		" db-1 amazon/vol-1 disk 1, 100 GiB, not copied kept", "m-2 db-2 amazon/vol-2 disk 1, 100 GiB, current kept",
		" db-3 amazon/vol-3 root disk, 8 GiB, not copied kept",
	}
	if diff := cmp.Diff(want, list()); diff != "" {
		t.Error(diff)
	}
	remove := func(as provisionrv1.Role, name string) error {
		_, err := provisionrv1.NewInfraServiceClient(c.as(as)).DeleteInfra(t.Context(), &provisionrv1.DeleteInfraRequest{Kind: "disks", Name: name})
		return errs.FromRPC(err)
	}
	for name, kind := range map[string]errs.Kind{"amazon/vol-2": errs.Conflict, "amazon/vol-9": errs.NotFound, "nowhere/vol-1": errs.NotFound} {
		if err := remove(admin, name); !errs.Is(err, kind) {
			t.Errorf("deletion of %s: %v, want %s", name, err, kind)
		}
	}
	if err := remove(viewer, "amazon/vol-1"); !errs.Is(err, errs.Denied) {
		t.Errorf("deletion by a viewer: %v", err)
	}
	c.ok(remove(admin, "amazon/vol-1"))
	if diff := cmp.Diff(want[1:], list()); diff != "" {
		t.Error(diff)
	}
}

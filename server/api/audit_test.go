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

// AuditProvider compares a provider's instances with the cluster's records, and classifies each as matched, orphan, missing or
// expected.
func TestAudit(t *testing.T) {
	c := newCluster(t)
	cloud := c.addCloud("amazon", &fakeCloud{})
	c.commit(poolAt("web", 5, "amazon"))
	c.commit(pool("other", 1))
	running := c.addRunningMachine("web", 1)
	missing := c.addRunningMachine("web", 2)
	terminating := c.addRunningMachine("web", 3)
	pending := c.addMachine("web", 4)
	foreign := c.addRunningMachine("other", 1) // belongs to another provider
	c.setPhase(terminating, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_TERMINATING)
	cloud.instances = []provider.Instance{
		{MachineID: running, ProviderID: "i-1", State: provider.Running, Address: netip.MustParseAddr("10.0.0.7")},
		{MachineID: running, ProviderID: "i-2", State: provider.Running},
		{MachineID: terminating, ProviderID: "i-3", State: provider.Stopped},
		{MachineID: "m-unknown", ProviderID: "i-4", State: provider.Running},
		{MachineID: foreign, ProviderID: "i-5", State: provider.Running},
		{MachineID: "m-long-gone", ProviderID: "i-6", State: provider.Gone},
	}
	api := provisionrv1.NewInfraServiceClient(c.dialAs(viewer))
	r, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"})
	c.must(err)
	var got []string
	for _, e := range r.Entries {
		got = append(got, strings.Join([]string{e.Machine, e.Slot, e.ProviderId, e.State, e.Verdict}, " "))
	}
	want := []string{
		running + " web-1 i-1 running matched", running + " web-1 i-2 running orphan", terminating + " web-3 i-3 stopped expected",
		"m-unknown  i-4 running orphan", foreign + "  i-5 running orphan", "m-long-gone  i-6 gone expected",
	}
	if diff := cmp.Diff(want, got[:len(want)]); diff != "" {
		t.Errorf("entries for instances (-want +got):\n%s", diff)
	}
	// The machines without an instance follow, in any order.
	wantRest := map[string]bool{missing + " web-2   missing": true, pending + " web-4   expected": true}
	if rest := got[len(want):]; len(rest) != 2 || !wantRest[rest[0]] || !wantRest[rest[1]] {
		t.Errorf("remaining entries = %q, want %v", rest, wantRest)
	}

	// The audit fails if the provider's list is incomplete.
	cloud.listErr = provider.Errorf(provider.Unknown, "cut off")
	if _, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"}); !errs.Is(errs.FromRPC(err), errs.Unavailable) {
		t.Errorf("audit of an incomplete list: got %v, want Unavailable", err)
	}
	if _, err := api.AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "none"}); !errs.Is(errs.FromRPC(err), errs.NotFound) {
		t.Errorf("audit of an unknown provider: got %v, want NotFound", err)
	}
}

// A kept disk, which outlives its machine, is deleted by the name under which the audit lists it.
// Safeguard: A kept disk cannot be deleted while a machine has it.
func TestKeptDisksAreListedAndDeleted(t *testing.T) {
	c := newCluster(t)
	c.addCloud("amazon", &fakeCloud{disks: []*provisionrv1.KeptDisk{
		{Id: "vol-1", Slot: "db-1", Number: 1, SizeGib: 100}, {Id: "vol-2", Slot: "db-2", Number: 1, SizeGib: 100, Machine: "m-2"}, {Id: "vol-3", Slot: "db-3", SizeGib: 8},
	}})
	list := func() (all []string) {
		r, err := provisionrv1.NewInfraServiceClient(c.dialAs(viewer)).AuditProvider(t.Context(), &provisionrv1.AuditProviderRequest{Name: "amazon"})
		c.must(err)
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
		_, err := provisionrv1.NewInfraServiceClient(c.dialAs(as)).DeleteInfra(t.Context(), &provisionrv1.DeleteInfraRequest{Kind: "disks", Name: name})
		return errs.FromRPC(err)
	}
	for name, kind := range map[string]errs.Kind{"amazon/vol-2": errs.Conflict, "amazon/vol-9": errs.NotFound, "nowhere/vol-1": errs.NotFound} {
		if err := remove(admin, name); !errs.Is(err, kind) {
			t.Errorf("deletion of %s: %v, want %s", name, err, kind)
		}
	}
	if err := remove(viewer, "amazon/vol-1"); !errs.Is(err, errs.Denied) {
		t.Errorf("deletion by a viewer: got %v, want Denied", err)
	}
	c.must(remove(admin, "amazon/vol-1"))
	if diff := cmp.Diff(want[1:], list()); diff != "" {
		t.Error(diff)
	}
}

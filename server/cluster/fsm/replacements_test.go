package fsm

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/losstest"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// addressRecords returns the records of fqdn other than TXT, and the PTR records that point to it.
func addressRecords(s *state.Snapshot, fqdn string) (out []string) {
	for _, r := range dnszone.Records(s) {
		forward := r.GetName() == fqdn && r.GetType() != "TXT"
		reverse := r.GetType() == "PTR" && r.GetData() == fqdn
		if forward || reverse {
			out = append(out, r.GetName()+" "+r.GetType()+" "+r.GetData())
		}
	}
	return out
}

// A handover moves a slot and its DNS name from the current machine (the holder) to the replacement (the heir), and drains the old
// machine.
func TestHandOver(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("web", 2)))
	// A replacement needs an occupied slot (here slot 1, at generation 1), and a slot has at most one holder and one heir.
	w.mustRefuse(errs.Conflict, createReplacement("m-h", "web", 1, 1))
	w.addReadyMachine("m-1", "web", 1)
	w.mustApply(createReplacement("m-h", "web", 1, 1))
	w.mustRefuse(errs.Conflict, createReplacement("m-x", "web", 1, 1))
	w.mustRefuse(errs.Conflict, create("m-x", "web", 1, 1))
	before := w.store.Read()
	if got := addressRecords(before, "web-1.provisionr.internal."); !slices.Equal(got, []string{
		"2.0.88.10.in-addr.arpa. PTR web-1.provisionr.internal.", "web-1.provisionr.internal. A 10.88.0.2",
	}) {
		t.Errorf("with a replacement the names are %v, want the old machine's address", got)
	}
	if before.MachineNamed("web-1").GetMetadata().GetName() != "m-1" || before.Machine("m-h").GetStatus().GetAddress() != "10.88.0.3" {
		t.Errorf("a replacement has the name, or no address: %v", before.Machine("m-h"))
	}
	// The command must name an existing slot with its actual holder and heir.
	w.mustRefuse(errs.NotFound, handOver("nosuch-1", "m-1", "m-h"))
	w.mustRefuse(errs.Conflict, handOver("web-1", "m-h", "m-1"))
	w.mustRefuse(errs.Conflict, handOver("web-1", "m-1", "m-2"))
	w.mustRefuse(errs.Conflict, handOver("web-2", "", ""))
	w.mustApply(launch("m-h", 1))
	w.mustApply(toPhase("m-h", converging, launching))
	zone := w.store.Read().Cluster().GetZoneIndex()
	w.mustApply(losstest.Replace("m-1")) // Permit the deletion of the old machine.
	w.mustApply(handOver("web-1", "m-1", "m-h"))
	after := w.store.Read()
	if got := addressRecords(after, "web-1.provisionr.internal."); !slices.Equal(got, []string{
		"3.0.88.10.in-addr.arpa. PTR web-1.provisionr.internal.", "web-1.provisionr.internal. A 10.88.0.3",
	}) {
		t.Errorf("after the handover the names are %v, want the replacement's address", got)
	}
	slot, old := after.Slot("web-1"), after.Machine("m-1")
	if slot.GetHolder() != "m-h" || slot.GetHeir() != "" || old.GetStatus().GetPhase() != draining || old.GetStatus().GetReason() != "asked" ||
		after.Machine("m-h").GetStatus().GetPhase() != converging || after.Cluster().GetZoneIndex() <= zone {
		t.Errorf("slot %v, old machine %v; want m-h converging in the slot, m-1 draining, and a new zone serial", slot, old)
	}
	w.mustRefuse(errs.Conflict, handOver("web-1", "m-1", "m-h")) // The handover has already happened.
	w.terminate("m-1", draining)
	if s := w.store.Read(); s.Slot("web-1").GetHolder() != "m-h" || s.Claim("local", "10.88.0.2").GetMachine() != "" {
		t.Errorf("the end of the old machine left %v, want m-h in the slot and the old address free", s.Slot("web-1"))
	}
}

func TestReplacementsAndHoldersDie(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("web", 1)))
	w.addReadyMachine("m-1", "web", 1)
	w.mustApply(createReplacement("m-2", "web", 1, 1))
	w.terminate("m-2", pending)
	if s := w.store.Read().Slot("web-1"); s.GetHolder() != "m-1" || s.GetHeir() != "" {
		t.Errorf("after the replacement's end: %v, want holder m-1 and no heir", s)
	}
	w.mustApply(createReplacement("m-3", "web", 1, 1))
	w.mustApply(losstest.Replace("m-1"))
	w.mustApply(toPhase("m-1", terminating, ready))
	w.mustApply(handOver("web-1", "m-1", "m-3"))
	if s := w.store.Read(); s.Slot("web-1").GetHolder() != "m-3" || s.Machine("m-1").GetStatus().GetPhase() != terminating {
		t.Errorf("a terminating holder handed over to %v and is %v, want m-3 and TERMINATING", s.Slot("web-1"), s.Machine("m-1").GetStatus())
	}
	// If the holder is gone first, its replacement inherits the slot.
	w.mustApply(createReplacement("m-4", "web", 1, 1))
	w.terminate("m-3", pending)
	if s := w.store.Read().Slot("web-1"); s.GetHolder() != "m-4" || s.GetHeir() != "" {
		t.Errorf("after the holder's end: %v, want holder m-4 and no heir", s)
	}
	// A failed replacement cannot take over.
	w.mustApply(createReplacement("m-5", "web", 1, 1))
	w.mustApply(toPhase("m-5", failed, pending))
	w.mustRefuse(errs.Conflict, handOver("web-1", "m-4", "m-5"))
	w.mustApply(scale("web", 0))
	w.terminate("m-4", pending)
	w.mustApply(toPhase("m-5", terminating, failed))
	w.mustApply(toPhase("m-5", gone, terminating))
	if s := w.store.Read().Slot("web-1"); s != nil {
		t.Errorf("the slot of a shrunk pool is left: %v", s)
	}
}

// A notice is a provider's announcement about a machine, such as the reclaim of a spot instance. Repeating it records no second event.
func TestNotices(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("web", 1)))
	w.addReadyMachine("m-1", "web", 1)
	n := &provisionrv1.Notice{Kind: "spot", At: timestamppb.New(start), Message: "reclaimed"}
	w.mustApply(notice("m-1", n))
	w.mustApply(notice("m-1", n))
	if !proto.Equal(w.store.Read().Machine("m-1").GetStatus().GetNotice(), n) {
		t.Errorf("notice = %v, want the spot notice", w.store.Read().Machine("m-1").GetStatus().GetNotice())
	}
	w.mustApply(notice("m-1", nil))
	events := 0
	for e := range w.store.Read().Events(0) {
		if e.GetReason() == "MachineNotice" || e.GetReason() == "NoticeWithdrawn" {
			events++
		}
	}
	if events != 2 || w.store.Read().Machine("m-1").GetStatus().GetNotice() != nil {
		t.Errorf("got %d events for a notice and its withdrawal, want 2 and the notice cleared", events)
	}
	w.mustRefuse(errs.NotFound, notice("m-9", n))
	w.terminate("m-1", ready)
	w.mustRefuse(errs.Conflict, notice("m-1", n))
}

// The provider's list of instances may lack a notice that the agent has seen, so it must not clear or replace that notice.
func TestAListDoesNotReplaceAnAgentsNotice(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("web", 1)))
	w.addReadyMachine("m-1", "web", 1)
	want := &provisionrv1.Notice{Kind: "spot", FromAgent: true}
	for _, n := range []*provisionrv1.Notice{want, nil, {Kind: "reboot"}} {
		w.mustApply(notice("m-1", n))
		if got := w.store.Read().Machine("m-1").GetStatus().GetNotice(); !proto.Equal(got, want) {
			t.Errorf("after %v: got %v, want %v", n, got, want)
		}
	}
}

// newUnmanagedCluster returns a cluster with the pool web in the unmanaged network "far", whose range is not known yet.
func newUnmanagedCluster(t *testing.T) *fixture {
	w := newCluster(t)
	p := pool("web", 2)
	p.GetPool().Spec.Network = "far"
	w.mustApply(put(unmanagedNetwork("far", ""), p))
	return w
}

// Adoption puts an existing host into a pool by its address. The address can be corrected until the host's agent joins.
func TestAdoption(t *testing.T) {
	w := newUnmanagedCluster(t)
	w.mustApply(create("m-1", "web", 1, 1))
	w.mustRefuse(errs.Conflict, adopt("m-1", "10.99.0.5")) // The machine has not been launched.
	w.mustApply(launch("m-1", 1))
	w.mustApply(put(unmanagedNetwork("far", "10.99.0.0/24")))
	// These are malformed, outside the network, the gateway and the broadcast address.
	for _, bad := range []string{"junk", "10.98.0.5", "10.99.0.1", "10.99.0.255"} {
		w.mustRefuse(errs.Invalid, adopt("m-1", bad))
	}
	w.mustApply(adopt("m-1", "10.99.0.5"))
	w.mustApply(adopt("m-1", "10.99.0.6"))
	if s := w.store.Read(); s.Machine("m-1").GetStatus().GetAddress() != "10.99.0.6" || s.Claim("far", "10.99.0.5") != nil {
		t.Errorf("machine = %v, want address 10.99.0.6 and the first address released", s.Machine("m-1").GetStatus())
	}
	w.mustApply(create("m-2", "web", 2, 1))
	w.mustApply(launch("m-2", 1))
	w.mustRefuse(errs.Conflict, adopt("m-2", "10.99.0.6")) // m-1 has that address.
	w.mustApply(bind("m-1", 1, "k"))
	w.mustRefuse(errs.Conflict, adopt("m-1", "10.99.0.7")) // The agent has joined.
	// In a managed network, Provisionr has already assigned a different address.
	managed := newCluster(t)
	managed.mustApply(put(pool("a", 1)))
	managed.mustApply(create("m-1", "a", 1, 1))
	managed.mustApply(launch("m-1", 1))
	managed.mustRefuse(errs.Conflict, adopt("m-1", "10.88.0.5"))
}

func TestTwoAddresses(t *testing.T) {
	w := newUnmanagedCluster(t)
	w.mustApply(create("m-1", "web", 1, 1))
	w.mustApply(launch("m-1", 1))
	report := toPhase("m-1", booting, launching)
	report.GetSetPhase().Address, report.GetSetPhase().Address6 = "10.99.0.5", "2001:db8::5"
	w.mustApply(report)
	w.mustApply(put(unmanagedNetwork("far", "10.99.0.0/24")))
	if got := addressRecords(w.store.Read(), "web-1.provisionr.internal."); len(got) != 4 {
		t.Errorf("records = %v, want 4", got)
	}
	other := toPhase("m-1", booting, booting)
	other.GetSetPhase().Address = "10.99.0.6"
	w.mustApply(other)
	s := w.store.Read()
	if m := s.Machine("m-1").GetStatus(); m.GetAddress() != "10.99.0.6" || m.GetAddress6() != "2001:db8::5" || s.Claim("far", "10.99.0.5") != nil {
		t.Errorf("machine = %v, want only the IPv4 address replaced, and the old one released", m)
	}
	w.mustApply(toPhase("m-1", terminating, booting))
	w.mustApply(toPhase("m-1", gone, terminating))
	for claim := range w.store.Read().Claims("far") {
		t.Errorf("claim left: %v", claim)
	}
}

// An unmanaged network has no range until its provider reports one. Applying the same manifest again keeps that range.
func TestRangeOfTheProvider(t *testing.T) {
	w := newUnmanagedCluster(t)
	w.mustApply(put(unmanagedNetwork("farther", "")))
	w.mustRefuse(errs.Conflict, put(unmanagedNetwork("far", "10.88.0.0/16"))) // overlaps the fixture's network
	w.mustApply(put(fromProvider(w.store.Read().Network("far"), unmanagedNetwork("far", "10.99.0.0/16").GetNetwork().GetSpec())))
	generation := w.store.Read().Network("far").GetMetadata().GetGeneration()
	w.mustApply(put(unmanagedNetwork("far", "")))
	if n := w.store.Read().Network("far"); n.GetSpec().GetCidr() != "10.99.0.0/16" || n.GetMetadata().GetGeneration() != generation {
		t.Errorf("applying it again made %v, want it unchanged", n)
	}
	another := unmanagedNetwork("far", "")
	another.GetNetwork().Spec.Id = "vpc-2"
	w.mustApply(put(another))
	if n := w.store.Read().Network("far"); n.GetSpec().GetCidr() != "" {
		t.Errorf("another network keeps the range %s", n.GetSpec().GetCidr())
	}
	w.mustRefuse(errs.Invalid, put(network("managed", ""))) // A managed network needs a range.
}

func TestCloudFieldsAreCopied(t *testing.T) {
	w := newCluster(t)
	p := pool("web", 1)
	p.GetPool().Spec.Image = &provisionrv1.Image{Name: "debian-12-*"}
	p.GetPool().Spec.Placement = &provisionrv1.Placement{Zones: []string{"a"}}
	p.GetPool().Spec.Spot = &provisionrv1.Spot{}
	w.mustApply(put(p))
	w.mustApply(create("m-1", "web", 1, 1))
	m, made := w.store.Read().Machine("m-1"), w.store.Read().Pool("web")
	why := replace.Decide(state.New().Read(), replace.Slot{Pool: &provisionrv1.Pool{Spec: made.GetSpec()}, Old: m}).Why
	if why != "" || m.GetSpec().GetImage().GetName() != "debian-12-*" || m.GetSpec().GetSpot() == nil {
		t.Errorf("reason to replace %q, spec %v; want no reason, and the pool's image and spot setting", why, m.GetSpec())
	}
}

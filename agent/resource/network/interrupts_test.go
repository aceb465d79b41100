package network

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// Restoring settings that the agent had already applied is not an interruption. Adding or removing settings is, because it may
// disconnect clients.
func TestRepairsAreNotInterruptions(t *testing.T) {
	old, fresh := netip.MustParsePrefix("192.0.2.7/24"), netip.MustParsePrefix("192.0.2.8/24")
	before := record{config: config{MTU: 1400, Addresses: []netip.Prefix{old}}}
	// The recorded MTU and address were lost, and the change only restores them, so nothing remains of it.
	lost := change{mtu: 1400, newAddresses: []netip.Prefix{old}}
	compare := cmp.Options{cmp.AllowUnexported(change{}), cmpopts.EquateEmpty(), cmpopts.EquateComparable(netip.Prefix{})}
	if diff := cmp.Diff(change{}, lost.withoutRepairs(before), compare); diff != "" {
		t.Error(diff)
	}
	// The new MTU, the fresh address and a removal (oldAddresses) remain. Only the addition of the recorded address is dropped.
	next := change{mtu: 9000, newAddresses: []netip.Prefix{old, fresh}, oldAddresses: []netip.Prefix{old}}
	want := change{mtu: 9000, newAddresses: []netip.Prefix{fresh}, oldAddresses: []netip.Prefix{old}}
	if diff := cmp.Diff(want, next.withoutRepairs(before), compare); diff != "" {
		t.Error(diff)
	}
}

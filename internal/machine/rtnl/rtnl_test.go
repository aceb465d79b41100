//go:build linux

package rtnl_test

import (
	"errors"
	"net/netip"
	"os/exec"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

func TestDumpRetriesAndNeverReturnsAPartialList(t *testing.T) {
	for interruptions, want := range map[int][]int{2: {1, 2}, 100: nil} {
		got, err := rtnl.Dump(func() ([]int, error) {
			if interruptions--; interruptions >= 0 {
				return []int{1}, netlink.ErrDumpInterrupted
			}
			return []int{1, 2}, nil
		})
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	}
}

func TestAddressesAndRoutesAreListedUntilDeleted(t *testing.T) {
	need.Program(t, "ip")
	if !hosttest.InNamespace(t) {
		return
	}
	const setup = "ip link add name a type veth peer name b; ip link set dev b up; ip address add 10.7.0.1 peer 10.8.0.0/24 dev a"
	if out, err := exec.Command("sh", "-ec", setup).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	link, _, err := rtnl.FindLink("a")
	if err := errors.Join(err, rtnl.SetUp(link.Index)); err != nil {
		t.Fatal(err)
	}
	prefix := netip.MustParsePrefix
	if all, err := rtnl.Addresses(); !slices.Contains(all, rtnl.Address{Link: link.Index, Prefix: prefix("10.7.0.1/24")}) {
		t.Errorf("got %v, %v, want our end of the point-to-point link with its length", all, err)
	}
	for _, tt := range []struct{ address, to, via string }{
		{"10.1.0.2/24", "0.0.0.0/0", "10.1.0.1"},
		{"10.1.0.2/24", "10.2.0.0/16", ""},
		{"fd00::2/64", "::/0", "fd00::1"},
		{"fd00::2/64", "fd01::/64", ""},
	} {
		via, _ := netip.ParseAddr(tt.via)
		a, r := rtnl.Address{Link: link.Index, Prefix: prefix(tt.address)}, rtnl.Route{Link: link.Index, To: prefix(tt.to), Via: via}
		expect := func(listed bool, changeErrors ...error) {
			t.Helper()
			addresses, err := rtnl.Addresses()
			routes, err2 := rtnl.Routes()
			err = errors.Join(append(changeErrors, err, err2)...)
			if err != nil || slices.Contains(addresses, a) != listed || slices.ContainsFunc(routes, r.Same) != listed {
				t.Errorf("%v: got %v, %v, %v, want it listed: %v", tt, addresses, routes, err, listed)
			}
		}
		// The repeated calls check that these operations are idempotent.
		expect(true, rtnl.AddAddress(a), rtnl.AddAddress(a), rtnl.AddRoute(r))
		expect(false, rtnl.DeleteRoute(r), rtnl.DeleteRoute(r), rtnl.DeleteAddress(a), rtnl.DeleteAddress(a))
	}
}

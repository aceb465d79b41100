package state

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// afterEachWrite runs a random number of transactions and calls check after each. Some are aborted, and some are followed by a save and
// restore. write makes one change, and returns a function that applies the same change to the test's model.
func afterEachWrite(t *rapid.T, write func(*Tx) (model func()), check func(*Snapshot)) {
	s := New()
	for range rapid.IntRange(1, 30).Draw(t, "writes") {
		tx := s.Begin()
		const abort, restore = 8, 9
		updateModel := write(tx)
		end := rapid.IntRange(0, 9).Draw(t, "end")
		if end == abort {
			tx.Abort()
		} else {
			updateModel()
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
		}
		s.Publish()
		if end == restore {
			var saved bytes.Buffer
			if err := cmp.Or(s.Read().Save(&saved), s.Restore(&saved)); err != nil {
				t.Fatal(err)
			}
		}
		check(s.Read())
	}
}

// After any sequence of puts and deletes, the stored proofs (results of checks on machines) must equal a plain set keyed by {machine,
// assumption, observer}, and the index by observer must agree with them.
func TestProofsAreASetByMachineAssumptionAndObserver(t *testing.T) {
	machines := []string{"m", "m-1", "m-2"}
	rapid.Check(t, func(t *rapid.T) {
		want := map[[3]string]bool{}
		afterEachWrite(t, func(tx *Tx) func() {
			p := &provisionrv1.Proof{
				Machine: rapid.SampledFrom(machines).Draw(t, "machine"), Observer: rapid.SampledFrom(machines).Draw(t, "observer"),
				Assumption: rapid.SampledFrom([]string{"dns", "dns.forward"}).Draw(t, "assumption"),
			}
			k := [3]string{p.Machine, p.Assumption, p.Observer}
			switch rapid.IntRange(0, 5).Draw(t, "write") {
			case 4:
				tx.Delete(p)
				return func() { delete(want, k) }
			case 5:
				tx.DeleteProofs(k[0])
				return func() { maps.DeleteFunc(want, func(o [3]string, _ bool) bool { return o[0] == k[0] || o[2] == k[0] }) }
			}
			tx.Put(p)
			return func() { want[k] = true }
		}, func(s *Snapshot) {
			var got [][3]string
			observed := map[observation]bool{}
			for _, id := range machines {
				for p := range s.Proofs(id) {
					if got = append(got, [3]string{id, p.Assumption, p.Observer}); s.Proof(id, p.Assumption, p.Observer) != p {
						t.Fatalf("%v is not found by its key", p)
					}
					if observed[observationOf(p)] = true; !slices.Contains(slices.Collect(s.ProofsBy(p.Observer)), p) {
						t.Fatalf("%v is not found by its observer", p)
					}
				}
			}
			byKey := func(a, b [3]string) int { return slices.Compare(a[:], b[:]) }
			if want := slices.SortedFunc(maps.Keys(want), byKey); !slices.Equal(got, want) {
				t.Fatalf("got %v, want %v", got, want)
			}
			if got := s.tree(tableObservations, idIndex).Len(); got != len(observed) {
				t.Fatalf("%d observations, want %v", got, observed)
			}
		})
	})
}

// Machines and peers randomly take and release addresses in two VPNs. The allocator of VPN a must then hand out exactly the unused
// addresses among the six usable addresses of its /29, in order.
func TestVpnAllocatorReturnsExactlyTheUnusedAddresses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		afterEachWrite(t, func(tx *Tx) func() {
			name, vpn := fmt.Sprint("n-", rapid.IntRange(1, 8).Draw(t, "name")), rapid.SampledFrom([]string{"a", "a", "b"}).Draw(t, "vpn")
			address := fmt.Sprint("10.90.0.", rapid.IntRange(1, 6).Draw(t, "address"))
			switch write := rapid.IntRange(0, 4).Draw(t, "write"); {
			case write == 2:
				tx.Put(vpnMachine(name, "", "", ""))
			case write == 3:
				tx.Put(&provisionrv1.VpnPeer{Metadata: metadataFor(name), Spec: &provisionrv1.VpnPeerSpec{Vpn: vpn}, Address: address})
			case write == 4 && tx.VpnPeer(name) != nil:
				tx.Delete(tx.VpnPeer(name))
			default:
				tx.Put(vpnMachine(name, vpn, address, ""))
			}
			return func() {}
		}, func(s *Snapshot) {
			var got, want []string
			for n := 1; n <= 6; n++ {
				if address := fmt.Sprint("10.90.0.", n); !slices.Contains(s.VpnAddresses("a"), netip.MustParseAddr(address)) {
					want = append(want, address)
				}
			}
			allocator, _ := s.VpnAllocator(&provisionrv1.Vpn{Metadata: metadataFor("a"), Spec: &provisionrv1.VpnSpec{Cidr: "10.90.0.0/29"}})
			for address, err := allocator.Allocate(); err == nil; address, err = allocator.Allocate() {
				got = append(got, address)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("got %v, want %v", got, want)
			}
		})
	})
}

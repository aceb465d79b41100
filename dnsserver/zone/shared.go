package zone

import (
	"iter"
	"net/netip"
)

// MaxShared is the maximum number of machines behind a shared name, a DNS name that resolves to several machines, such as a pool's
// name. The ready machines with the lowest [Rank] are chosen, so all servers pick the same machines and the choice is stable as other
// machines come and go.
const MaxShared = 24

// SharedTTL is the TTL of a shared name's records, in seconds. It is short, because a machine that leaves the name must keep serving
// until cached answers have expired.
const SharedTTL = 1

// Rank orders the machines that share a name pseudo-randomly; ties are broken by name. All servers must agree on it, so it must
// never change. It is FNV-1a with the SplitMix64 finalizer, which spreads names that differ only in their last digits.
func Rank(machine string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(machine) {
		h = (h ^ uint64(machine[i])) * 1099511628211
	}
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// Shared returns the address records of a shared name (without final dot), given each machine's addresses in rank order. From the
// first [MaxShared] machines it takes as many addresses per family as fit in 512 octets, which every resolver accepts (RFC 1035
// section 4.2.1), together with the question and an OPT record with a cookie.
func Shared(name string, machines iter.Seq[[]netip.Addr]) []Record {
	const cookieOptionSize, aSize, aaaaSize = 28, recordHeaderSize + 4, recordHeaderSize + 16
	room := MinUDP - headerSize - (len(name) + 2 + questionTail) - optSize - cookieOptionSize
	v4Left := min(room/aSize, MaxShared)
	v6Left := min(room/aaaaSize, MaxShared)
	machinesLeft := MaxShared
	var records []Record
	for addrs := range machines {
		if machinesLeft--; machinesLeft < 0 {
			break
		}
		for _, addr := range addrs {
			left := &v6Left
			if addr.Unmap().Is4() {
				left = &v4Left
			}
			if *left--; *left >= 0 {
				r := Address(name, addr)
				r.TTL = SharedTTL
				records = append(records, r)
			}
		}
	}
	return records
}

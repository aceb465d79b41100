//go:build linux

package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// zoneSize is the number of hosts per zone, the maximum that a Zone manifest allows.
const zoneSize = 10000

// ttl of all records, in seconds, and the SOA's serial.
const ttl, serial = 30, 1

// hosts is the number of hosts in the benchmark's data set. Names and addresses are derived from a host's index, so all servers get the
// same data. Host i is in zone i/zoneSize.
type hosts int

func (n hosts) zones() int { return (int(n) + zoneSize - 1) / zoneSize }

func domain(zone int) string { return fmt.Sprintf("z%d.bench.example", zone) }

func label(i int) string { return fmt.Sprintf("host-%06d", i) }

func hostName(i int) string { return label(i) + "." + domain(i/zoneSize) }

// network returns a prefix that contains the addresses of all hosts.
func (n hosts) network() netip.Prefix {
	length := 16
	for 1<<(32-length) < int(n)+skipped {
		length--
	}
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10}), length)
}

// skipped is the number of addresses at the start of the network that no host uses. They include the gateway.
const skipped = 256

func address(i int) netip.Addr {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], 10<<24|uint32(i+skipped))
	return netip.AddrFrom4(b)
}

func reverse(addr netip.Addr) string {
	b := addr.As4()
	return fmt.Sprintf("%d.%d.%d.%d.in-addr.arpa", b[3], b[2], b[1], b[0])
}

// writeZones writes the zone files for NSD and Knot, one at a time. create opens the file for an origin.
func (n hosts) writeZones(create func(origin string) (io.WriteCloser, error)) error {
	write := func(origin, servers string, records func(w io.Writer)) error {
		w, err := create(origin)
		if err != nil {
			return err
		}
		var b strings.Builder
		fmt.Fprintf(&b, "$ORIGIN %s.\n$TTL %d\n@ SOA ns-bench.%s. hostmaster %d 60 30 86400 10\n@ NS ns-bench.%s.\n", origin, ttl, servers, serial, servers)
		records(&b)
		_, err = io.WriteString(w, b.String())
		if closed := w.Close(); err == nil {
			err = closed
		}
		return err
	}
	for zone := range n.zones() {
		err := write(domain(zone), domain(zone), func(w io.Writer) {
			fmt.Fprintln(w, "ns-bench A 127.0.0.1")
			for i := zone * zoneSize; i < min((zone+1)*zoneSize, int(n)); i++ {
				fmt.Fprintf(w, "%s A %s\n", label(i), address(i))
			}
		})
		if err != nil {
			return err
		}
	}
	for second, origin := range n.reverseZones() {
		err := write(origin, domain(0), func(w io.Writer) {
			for i := range int(n) {
				if b := address(i).As4(); int(b[1]) == second {
					fmt.Fprintf(w, "%d.%d PTR %s.\n", b[3], b[2], hostName(i))
				}
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// reverseZones returns the origins of the reverse zones, indexed by the second octet of their addresses.
func (n hosts) reverseZones() []string {
	var origins []string
	for second := range 1 << (16 - n.network().Bits()) {
		origins = append(origins, fmt.Sprintf("%d.10.in-addr.arpa", second))
	}
	return origins
}

// origins returns the origins of all forward and reverse zones.
func (n hosts) origins() []string {
	var all []string
	for zone := range n.zones() {
		all = append(all, domain(zone))
	}
	return append(all, n.reverseZones()...)
}

// kind is the type of a benchmark query: an A record, a PTR record, or a name that does not exist.
type kind uint8

const (
	addressOf kind = iota
	pointerOf
	missing
)

// query is a packed DNS query. The sender fills in the message ID.
type query struct {
	packet []byte
	kind   kind
	host   int
}

// queries returns count queries for random hosts: 70% A, 20% PTR, and 10% for names that do not exist.
func (n hosts) queries(count int) []query {
	random := rand.New(rand.NewPCG(1, uint64(n)))
	// Store all packets contiguously, to minimize memory accesses while sending.
	arena := make([]byte, 0, count*80)
	all := make([]query, count)
	for k := range all {
		i := random.IntN(int(n))
		q := query{kind: addressOf, host: i}
		name, qtype := hostName(i), dns.TypeA
		switch r := random.IntN(10); {
		case r == 9:
			q.kind, name = missing, "x"+name[1:]
		case r >= 7:
			q.kind, name, qtype = pointerOf, reverse(address(i)), dns.TypePTR
		}
		begin := len(arena)
		packet, _ := new(dns.Msg).SetQuestion(name+".", qtype).SetEdns0(1232, false).Pack() // The names are valid.
		arena = append(arena, packet...)
		q.packet = arena[begin:len(arena):len(arena)]
		all[k] = q
	}
	return all
}

package dnssec

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// chain is the NSEC chain of base with names added and removed.
type chain struct {
	base *zone.Zone
	// gone maps each removed name to the next remaining name of base, once that is known.
	gone map[string]string
	// added are the sort keys of the new names, in order; wires are their names.
	added []string
	wires map[string]string
}

// relink updates the NSEC links of rebuilt names and of the predecessors of added or removed names. No other link changes.
func (r *run) relink() error {
	c := chain{base: r.base, gone: map[string]string{}, wires: map[string]string{}}
	var moved []*name
	for _, n := range r.sorted() {
		old := false
		for range r.base.Records(zone.TextName(n.wire)) {
			old = true
			break
		}
		switch {
		case old && len(n.plain) == 0:
			c.gone[n.wire] = ""
			moved = append(moved, n)
		case !old && len(n.plain) > 0:
			c.added = append(c.added, n.key)
			c.wires[n.key] = n.wire
			moved = append(moved, n)
		}
	}
	for _, n := range moved {
		before, err := c.before(n)
		if err != nil {
			return err
		}
		if err := r.load(before); err != nil {
			return err
		}
	}
	for _, n := range slices.Backward(r.sorted()) {
		after, err := c.after(n, string(r.origin))
		if err != nil {
			return err
		}
		n.next = after
	}
	return nil
}

// before returns the predecessor of an added or removed name. It is either in the new ring, or is being removed too, in which case
// its own predecessor is relinked. The origin comes first and is never removed.
func (c *chain) before(n *name) (string, error) {
	text, _ := c.base.Neighbours(zone.TextName(n.wire))
	before, err := zone.AppendName(nil, text)
	if err != nil {
		return "", err
	}
	wire := string(before)
	if i, _ := slices.BinarySearch(c.added, n.key); i > 0 && c.added[i-1] > sortKey(wire) {
		wire = c.wires[c.added[i-1]]
	}
	return wire, nil
}

// after returns a name's successor in the new chain. It must be called in reverse canonical order.
func (c *chain) after(n *name, origin string) (string, error) {
	_, text := c.base.Neighbours(zone.TextName(n.wire))
	after, err := zone.AppendName(nil, text)
	if err != nil {
		return "", err
	}
	wire := string(after)
	if beyond, gone := c.gone[wire]; gone {
		wire = beyond
	}
	if _, gone := c.gone[n.wire]; gone {
		c.gone[n.wire] = wire
	}
	i, found := slices.BinarySearch(c.added, n.key)
	if found {
		i++
	}
	if i < len(c.added) && (wire == origin || strings.Compare(c.added[i], sortKey(wire)) < 0) {
		wire = c.wires[c.added[i]]
	}
	return wire, nil
}

// bitmap returns the type bit maps of an NSEC record (RFC 4034 section 4.1.2). The types are in order.
func bitmap(dst []byte, types []zone.Type) []byte {
	for i := 0; i < len(types); {
		window := byte(types[i] >> 8)
		var bits [32]byte
		size := 0
		for ; i < len(types) && byte(types[i]>>8) == window; i++ {
			low := int(types[i] & 0xff)
			bits[low/8] |= 0x80 >> (low % 8)
			size = low/8 + 1
		}
		dst = append(append(dst, window, byte(size)), bits[:size]...)
	}
	return dst
}

// nsec returns an NSEC set that lists the types of sets, plus RRSIG and NSEC.
func nsec(next string, sets []rrset, ttl uint32) rrset {
	types := make([]zone.Type, 0, len(sets)+2)
	for _, s := range sets {
		types = append(types, s.typ)
	}
	types = append(types, zone.TypeRRSIG, zone.TypeNSEC)
	slices.Sort(types)
	return rrset{typ: zone.TypeNSEC, ttl: ttl, data: [][]byte{bitmap([]byte(next), types)}}
}

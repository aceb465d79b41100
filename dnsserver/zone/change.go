package zone

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Change replaces all records of one name; with no records it removes the name. The origin always keeps its SOA and NS.
type Change struct {
	Name    string
	Records []Record
}

// With returns a copy of z with the changes and a new serial, at a cost proportional to the changes. If a name has several changes,
// the last wins. It rejects everything that [Build] does, and records whose name differs from their change's.
func (z *Zone) With(serial uint32, changes []Change) (*Zone, error) {
	next := *z
	if err := next.change(serial, changes); err != nil {
		return nil, fmt.Errorf("cannot change zone %s: %w", z.Origin(), err)
	}
	return &next, nil
}

// change applies changes to z, a shallow copy of a zone. It must not modify the memory that z shares with the original.
func (z *Zone) change(serial uint32, changes []Change) error {
	z.serial = serial
	z.soa = bytes.Clone(z.soa)
	// The serial is the first of the five 32-bit fields that end the SOA data.
	binary.BigEndian.PutUint32(z.soa[len(z.soa)-20:], serial)
	byName := make(map[string][]Record, len(changes)+1)
	// The origin is always encoded again, because its SOA has the new serial. Start from its current records, except SOA and NS, which
	// setApex adds.
	for r := range z.Records(z.Origin()) {
		if r.Type != TypeSOA && r.Type != TypeNS {
			byName[""] = append(byName[""], r)
		}
	}
	for _, change := range changes {
		rel, err := z.relativeName(change.Name)
		if err != nil {
			return err
		}
		for _, r := range change.Records {
			own, err := z.check(r)
			if err != nil {
				return err
			}
			if own != rel {
				return fmt.Errorf("record %q: not of the name %q", r.Name, change.Name)
			}
		}
		byName[rel] = slices.Clone(change.Records)
	}
	return z.replace(byName)
}

// replace replaces the records of the given names. The keys are names in wire format without the origin, so "" is the origin itself.
// The zone must not be in use yet.
func (z *Zone) replace(byName map[string][]Record) error {
	c := changer{Zone: z, pending: make(map[string]node, len(byName)), count: z.names.count}
	z.order = z.order.clone()
	for rel, records := range byName {
		// setApex handles the origin below.
		if rel == "" {
			continue
		}
		old := c.get(rel)
		var next node
		// A name without records stays in the zone while there are names below it. Otherwise next stays empty, which removes the name.
		if children := old.children(); len(records) > 0 || children > 0 {
			var err error
			if next, err = encodeNode(records, z.ttl, children); err != nil {
				return fmt.Errorf("%s: %w", z.absoluteName([]byte(rel)), err)
			}
		}
		c.put(rel, old, next)
		// A presigned zone also lists its names in order, to find their NSEC records.
		if z.mode == Presigned {
			z.order.set(rel, len(records) > 0)
		}
	}
	z.names = z.names.with(c.pending, c.count)
	if err := z.setApex(byName[""]); err != nil {
		return fmt.Errorf("%s: %w", z.Origin(), err)
	}
	return nil
}

// changer collects the changed nodes for a new version of a zone. A node contains the encoded records of one name.
type changer struct {
	*Zone
	// pending contains the new nodes by relative name. An empty one marks a removal.
	pending map[string]node
	count   int // number of names in the new version, without the origin
}

func (c *changer) get(rel string) node {
	n, ok := c.pending[rel]
	if !ok {
		n, _ = c.names.find([]byte(rel))
	}
	return n
}

// put replaces a node and updates its ancestors' child counts, which may add or remove empty non-terminals. For example, adding a.b
// creates an empty node for b if b does not exist, and removing a.b removes that node again.
func (c *changer) put(rel string, old, next node) {
	for {
		c.pending[rel] = next
		change := 0
		switch {
		case old == "" && next != "":
			change = 1
		case old != "" && next == "":
			change = -1
		}
		c.count += change
		rel = rel[1+int(rel[0]):] // Continue with the parent.
		// Stop if no name was added or removed, or at the origin. A partial zone, which answers only for the names that it was given,
		// has no empty non-terminals.
		if change == 0 || rel == "" || c.partial {
			return
		}
		old = c.get(rel)
		next = old
		if old == "" {
			next = node([]byte{0, 0}) // No children and no RRsets.
		}
		next = next.withChildren(uint32(int(next.children()) + change))
		if next.empty() && next.children() == 0 {
			next = ""
		}
	}
}

// setApex encodes the origin's records, and the shared records of negative and ANY answers.
func (z *Zone) setApex(records []Record) error {
	soaMinimum := binary.BigEndian.Uint32(z.soa[len(z.soa)-4:])
	negative := []Record{{Type: TypeSOA, TTL: min(z.ttl, soaMinimum), Data: z.soa}}
	for _, r := range records {
		if r.Type == TypeRRSIG && rrsetType(r) == TypeSOA {
			negative = append(negative, r)
		}
	}
	if !z.partial {
		records = slices.Concat(records, z.ns, []Record{{Type: TypeSOA, Data: z.soa}})
	}
	apex, errApex := encodeNode(records, z.ttl, 0)
	soa, errSOA := encodeNode(negative, z.ttl, 0)
	hinfo, errHINFO := encodeNode([]Record{{Type: TypeHINFO, Data: []byte("\x07RFC8482\x00")}}, z.ttl, 0)
	if err := cmp.Or(errApex, errSOA, errHINFO); err != nil {
		return err
	}
	z.apex, z.negative, z.hinfo = apex, soa.find(TypeSOA), hinfo.find(TypeHINFO)
	return nil
}

// check validates a record and returns its relative name.
func (z *Zone) check(r Record) (string, error) {
	rel, err := z.relativeName(r.Name)
	if err != nil {
		return "", err
	}
	if err = r.check(); err == nil && r.Type == TypeNS {
		err = errors.New("delegations are not served")
	}
	if err != nil {
		return "", fmt.Errorf("record %q: %w", r.Name, err)
	}
	return rel, nil
}

// relativeName returns the wire form of a name's labels before the origin.
func (z *Zone) relativeName(name string) (string, error) {
	wire, err := AppendName(make([]byte, 0, maxName), name)
	switch {
	case err != nil:
		return "", err
	case !within(wire, z.origin):
		return "", fmt.Errorf("name %q: not within the zone", name)
	case isWildcard(name):
		return "", fmt.Errorf("name %q: wildcards are not served", name)
	}
	return string(wire[:len(wire)-len(z.origin)]), nil
}

// absoluteName returns the absolute presentation form of a relative name.
func (z *Zone) absoluteName(rel []byte) string { return textOf(slices.Concat(rel, z.origin)) }

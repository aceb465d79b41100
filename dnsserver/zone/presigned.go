package zone

import "bytes"

// appendDenial appends the NSEC records that prove a negative answer from a presigned zone (RFC 4035 section 3.1.3). rel is the queried name
// in wire format, without the origin. It reports whether the records fit.
func (a *answer) appendDenial(z *Zone, rel []byte, outcome Outcome) bool {
	origin := a.owner + len(rel)
	if outcome == NoData {
		if n, _ := z.node(rel); n.find(TypeNSEC) != "" {
			return a.appendRRset(n.find(TypeNSEC), authorityCount, a.owner, true)
		}
	}
	// An empty non-terminal has no NSEC. As for a nonexistent name, its predecessor's NSEC is the proof.
	var buf [maxName + 2]byte
	beforeName := z.order.before(appendSortKey(buf[:0], rel))
	if !a.appendNSEC(z, beforeName, origin) {
		return false
	}
	if outcome == NoData {
		return true
	}
	// Also prove that there is no wildcard at the closest encloser.
	for {
		rel = rel[1+int(rel[0]):]
		if _, ok := z.node(rel); ok {
			break
		}
	}
	beforeWildcard := z.order.before(append(appendSortKey(buf[:0], rel), '*', 0))
	return bytes.Equal(beforeWildcard, beforeName) || a.appendNSEC(z, beforeWildcard, origin)
}

// appendNSEC appends the NSEC record and signatures of the name that key identifies in z.order. origin is the offset of the zone's
// origin in the message. It returns false only if the records do not fit.
func (a *answer) appendNSEC(z *Zone, key []byte, origin int) bool {
	var buf [maxName]byte
	rel := appendKeyName(buf[:0], key)
	n, ok := z.node(rel)
	if !ok {
		return true
	}
	s := n.find(TypeNSEC)
	if s == "" {
		return true
	}
	if len(rel) == 0 {
		return a.appendRRset(s, authorityCount, origin, true)
	}
	if len(a.out)+len(rel)+s.size()+s.sigSize() > a.limit {
		return false
	}
	// Write the owner as rel plus a compression pointer to the origin, in place of the stored record's two-byte owner.
	owner := len(a.out) - a.start
	a.out = append(append(a.out, rel...), 0xc0|byte(origin>>8), byte(origin))
	a.out = append(a.out, s.records()[2:]...)
	start := len(a.out)
	a.out = append(a.out, s.signatures()...)
	setOwnerPointers(a.out[start:], owner)
	addToCount(a.out[a.start:], authorityCount, 1+s.sigCount())
	return true
}

// Neighbours returns the names with data that precede and follow a name in canonical order (RFC 4034 section 6.1), which wraps around to
// the origin. The name need not exist. Both are the origin if the zone is not presigned or the name is outside it.
func (z *Zone) Neighbours(name string) (before, after string) {
	rel, err := z.relativeName(name)
	if err != nil {
		return z.Origin(), z.Origin()
	}
	key := appendSortKey(nil, []byte(rel))
	last := z.order.before(key)
	if rel == "" {
		last, _ = z.order.keys.Max()
	}
	return z.absoluteName(appendKeyName(nil, last)), z.absoluteName(appendKeyName(nil, z.order.after(key)))
}

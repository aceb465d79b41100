package zone

import "bytes"

// denial appends the NSEC records that prove a negative answer (RFC 4035 section 3.1.3). It reports whether they fit.
func (a *answer) denial(z *Zone, rel []byte, outcome Outcome) bool {
	origin := a.owner + len(rel)
	if outcome == NoData {
		if n, _ := z.node(rel); n.find(TypeNSEC) != "" {
			return a.put(n.find(TypeNSEC), authorityCount, a.owner, true)
		}
	}
	// An empty non-terminal has no NSEC. As for a nonexistent name, its predecessor's NSEC is the proof.
	var buf [maxName + 2]byte
	first := z.order.before(appendSortKey(buf[:0], rel))
	if !a.putDenial(z, first, origin) {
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
	second := z.order.before(append(appendSortKey(buf[:0], rel), '*', 0))
	return bytes.Equal(second, first) || a.putDenial(z, second, origin)
}

// putDenial appends the NSEC record and signatures of the name with a sort key. origin is the origin's offset in the message.
func (a *answer) putDenial(z *Zone, key []byte, origin int) bool {
	var buf [maxName]byte
	rel := appendKeyName(buf[:0], key)
	n, ok := z.node(rel)
	if !ok {
		return true
	}
	s := n.find(TypeNSEC)
	if s == "" || len(rel) == 0 {
		return s == "" || a.put(s, authorityCount, origin, true)
	}
	if len(a.out)+len(rel)+s.size()+s.sigSize() > a.limit {
		return false
	}
	owner := len(a.out) - a.start
	a.out = append(append(a.out, rel...), 0xc0|byte(origin>>8), byte(origin))
	a.out = append(a.out, s.records()[2:]...)
	start := len(a.out)
	a.out = append(a.out, s.signatures()...)
	point(a.out[start:], owner)
	count(a.out[a.start:], authorityCount, 1+s.sigCount())
	return true
}

// Neighbours returns the names with data that precede and follow a name in canonical order (RFC 4034 section 6.1), which wraps around to
// the origin. The name need not exist. Both are the origin if the zone is not presigned or the name is outside it.
func (z *Zone) Neighbours(name string) (before, after string) {
	rel, err := z.relative(name)
	if err != nil {
		return z.Origin(), z.Origin()
	}
	key := appendSortKey(nil, []byte(rel))
	last := z.order.before(key)
	if rel == "" {
		last, _ = z.order.keys.Max()
	}
	return z.text(appendKeyName(nil, last)), z.text(appendKeyName(nil, z.order.after(key)))
}

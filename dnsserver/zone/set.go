package zone

import "fmt"

// Set is the zones that one server answers for. It is immutable; nil is the empty set.
type Set struct {
	zones   []*Zone
	origins map[string]*Zone
	// sizes has a bit for the length of each origin, so that most suffixes of a name need no hash lookup.
	sizes [maxName/64 + 1]uint64
}

// NewSet returns a set of the zones, whose origins must be distinct. Zones may be nested, in which case the most specific zone answers.
func NewSet(zones []*Zone) (*Set, error) {
	s := &Set{zones: zones, origins: make(map[string]*Zone, len(zones))}
	for _, z := range zones {
		if s.origins[string(z.origin)] != nil {
			return nil, fmt.Errorf("cannot serve zone %s twice", z.Origin())
		}
		s.origins[string(z.origin)] = z
		s.sizes[len(z.origin)/64] |= 1 << (len(z.origin) % 64)
	}
	return s, nil
}

// Zones returns the zones of the set. The caller must not change them.
func (s *Set) Zones() []*Zone {
	if s == nil {
		return nil
	}
	return s.zones
}

// Zone returns the most specific zone that contains the queried name, or nil if there is none or the query's class is not IN.
func (s *Set) Zone(q *Query) *Zone {
	if q.class != classIN {
		return nil
	}
	z, _ := s.zoneOf(q.Name())
	return z
}

// Covers reports whether the name that msg queries is within a zone of the set, whether or not the name exists. It returns false if msg
// is not an ordinary, well-formed query.
func (s *Set) Covers(msg []byte) bool {
	var q Query
	return Parse(msg, &q) == Ask && s.Zone(&q) != nil
}

// ParseAll parses each message, like [Parse], into the query at the same index.
func (s *Set) ParseAll(messages [][]byte, queries []Query, verdicts []Verdict) {
	for i, msg := range messages {
		verdicts[i] = Parse(msg, &queries[i])
	}
}

// zoneOf returns the most specific zone for a lower-case name, or nil, and the length of the name relative to it.
func (s *Set) zoneOf(name []byte) (*Zone, int) {
	if s == nil {
		return nil, 0
	}
	for i := 0; i < len(name); i += 1 + int(name[i]) {
		if size := len(name) - i; s.sizes[size/64]>>(size%64)&1 != 0 {
			if z := s.origins[string(name[i:])]; z != nil {
				return z, i
			}
		}
	}
	return nil, 0
}

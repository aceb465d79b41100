package zone

import "slices"

// Outcome classifies the result of [Set.Answer].
type Outcome uint8

const (
	// Foreign: the set does not have the name. Nothing was appended.
	Foreign Outcome = iota
	// Positive: there are records.
	Positive
	// NoData: the name exists, but has no records of the type.
	NoData
	// NoName: the name does not exist.
	NoName
	// Truncated: the answer does not fit; one with TC was appended.
	Truncated
	// Sign: signatures are asked of a zone that signs online. Nothing was appended.
	Sign
)

// maxChain bounds the aliases that one answer follows.
const maxChain = 8

// answer is a response under construction.
type answer struct {
	set   *Set
	q     *Query
	out   []byte
	start int
	// limit bounds len(out), excluding the OPT record.
	limit int
	// owner is the offset in the message of the name that is being looked up.
	owner int
}

// Answer appends to dst the answer to a query with the verdict Ask. It never exceeds the reply's bound, and does not
// allocate where dst has room.
func (s *Set) Answer(dst []byte, q *Query, r *Reply) ([]byte, Outcome) {
	if q.class != classIN {
		return dst, Foreign
	}
	z, size := s.zoneOf(q.Name())
	if z == nil {
		return dst, Foreign
	}
	if z.mode == Online && q.do {
		return dst, Sign
	}
	a := answer{set: s, q: q, start: len(dst), owner: headerSize, limit: len(dst) + r.Max}
	if q.edns {
		a.limit -= optSize + len(r.Options)
	}
	a.out = q.begin(dst, Success, flagAA, r.Max)
	outcome, code := Truncated, Success
	if int(q.end) <= r.Max { // Without the question, owners would point to nothing.
		outcome, code = a.lookup(z, q.name[:size])
	}
	switch outcome {
	case Foreign, Sign:
		return dst, outcome
	case Truncated:
		clear(a.out[a.start+answerCount : a.start+headerSize])
		a.out = a.out[:min(len(a.out), a.start+int(q.end))]
		a.out[a.start+2] |= flagTC
	}
	a.out[a.start+3] = byte(code)
	return q.finish(a.out, a.start, code, r), outcome
}

// lookup answers for a name relative to the zone's origin, and follows aliases.
func (a *answer) lookup(z *Zone, rel []byte) (Outcome, Rcode) {
	outcome, code, alias := a.step(z, rel)
	if alias == "" {
		return outcome, code
	}
	var name [maxName]byte
	var chain [maxChain]string
	for i := range chain {
		if slices.Contains(chain[:i], alias) || alias == string(a.q.Name()) {
			return Positive, Success // The aliases form a loop.
		}
		chain[i] = alias
		wire := name[:copy(name[:], alias)]
		z, size := a.set.zoneOf(wire)
		switch {
		case z == nil:
			return Positive, Success
		case z.mode == Online && a.q.do:
			return Sign, Success
		}
		if outcome, code, alias = a.step(z, wire[:size]); alias == "" {
			return outcome, code
		}
	}
	return Positive, Success
}

// step answers for one name. For an alias it returns the target, and sets owner to the target's offset.
func (a *answer) step(z *Zone, rel []byte) (outcome Outcome, code Rcode, alias string) {
	signed := a.q.do && z.mode == Presigned
	n, ok := z.node(rel)
	if !ok && z.partial {
		return Foreign, Success, ""
	}
	if !ok {
		outcome, code = a.negative(z, rel, NoName, signed)
		return outcome, code, ""
	}
	if s := n.find(a.q.typ); s != "" {
		at := len(a.out) - a.start
		if !a.put(s, answerCount, a.owner, signed) {
			return Truncated, Success, ""
		}
		a.additional(s, at)
		return Positive, Success, ""
	}
	s := n.find(TypeCNAME)
	switch {
	case a.q.typ == TypeANY:
		outcome, code = a.any(z, n, rel, signed)
	case a.q.typ == TypeRRSIG:
		outcome, code = a.allSignatures(z, n, rel, signed)
	case s == "" || a.q.typ == TypeNSEC:
		outcome, code = a.negative(z, rel, NoData, signed)
	default:
		target := len(a.out) - a.start + fixed
		if !a.put(s, answerCount, a.owner, signed) {
			return Truncated, Success, ""
		}
		a.owner = target
		return Positive, Success, s.records()[fixed:]
	}
	return outcome, code, ""
}

// put appends an RRset with its signatures to the section whose counter is at offset section of the header. It
// appends nothing where there is no room.
func (a *answer) put(s rrset, section, owner int, signed bool) bool {
	size, records := s.size(), s.count()
	if signed {
		size, records = size+s.sigSize(), records+s.sigCount()
	}
	if len(a.out)+size > a.limit {
		return false
	}
	start := len(a.out)
	if stride := s.stride(); stride != 0 {
		// The id is as good as random, and costs nothing.
		first := (int(a.q.msg[0])<<8 | int(a.q.msg[1])) % s.count() * stride
		a.out = append(a.out, s[rrsetSize+first:rrsetSize+s.size()]...)
		a.out = append(a.out, s[rrsetSize:rrsetSize+first]...)
	} else {
		a.out = append(a.out, s.records()...)
	}
	if signed {
		a.out = append(a.out, s.signatures()...)
	}
	if owner != headerSize {
		point(a.out[start:], owner)
	}
	count(a.out[a.start:], section, records)
	return true
}

// point sets the owner of encoded records to a compression pointer to an offset.
func point(records []byte, owner int) {
	for i := 0; i < len(records); i += fixed + int(records[i+10])<<8 + int(records[i+11]) {
		records[i], records[i+1] = 0xc0|byte(owner>>8), byte(owner)
	}
}

// any answers ANY minimally (RFC 8482): with a synthesized HINFO record or, if signatures are needed, with one RRset.
func (a *answer) any(z *Zone, n node, rel []byte, signed bool) (Outcome, Rcode) {
	if n.empty() {
		return a.negative(z, rel, NoData, signed)
	}
	least := z.hinfo
	if signed {
		off, _ := n.sets()
		least = rrset(n[off:])
	}
	if !a.put(least, answerCount, a.owner, signed) {
		return Truncated, Success
	}
	return Positive, Success
}

// allSignatures answers RRSIG with every signature of the name.
func (a *answer) allSignatures(z *Zone, n node, rel []byte, signed bool) (Outcome, Rcode) {
	found := 0
	for s := range n.rrsets {
		if len(a.out)+s.sigSize() > a.limit {
			return Truncated, Success
		}
		start := len(a.out)
		a.out = append(a.out, s.signatures()...)
		point(a.out[start:], a.owner)
		found += s.sigCount()
	}
	if found == 0 {
		return a.negative(z, rel, NoData, signed)
	}
	count(a.out[a.start:], answerCount, found)
	return Positive, Success
}

// negative adds the SOA of a negative answer (RFC 2308) and, if requested, the NSEC records that prove it (RFC 4035 section 3.1.3).
func (a *answer) negative(z *Zone, rel []byte, outcome Outcome, signed bool) (Outcome, Rcode) {
	if z.partial && a.q.typ != TypeA && a.q.typ != TypeAAAA && a.q.typ != TypePTR && a.q.typ != TypeANY {
		return Foreign, Success // A partial zone has only address and PTR records.
	}
	code := Success
	if outcome == NoName {
		code = NameError // Also behind an alias (RFC 6604 section 2.1).
	}
	// The SOA is required for negative caching. It fails to fit only if the origin is extremely long.
	if !a.put(z.negative, authorityCount, a.owner+len(rel), signed) {
		return Truncated, code
	}
	if signed && !a.denial(z, rel, outcome) {
		return Truncated, code
	}
	return outcome, code
}

// maxExtra bounds the names whose addresses one answer adds.
const maxExtra = 32

// additional adds the addresses of the targets of the SRV or NS records at a message offset. Those that do not fit are omitted.
func (a *answer) additional(s rrset, at int) {
	skip := 0
	switch s.typ() {
	case TypeSRV:
		skip = 6
	case TypeNS:
	default:
		return
	}
	records := s.records()
	var name [maxName]byte
	for i, off := 0, 0; i < maxExtra && off < len(records); i++ {
		target := records[off+fixed+skip : off+fixed+dataSize(records[off:])]
		owner := at + off + fixed + skip
		if !targeted(records[:off], target, skip) && owner < 0x4000 {
			wire := name[:copy(name[:], target)]
			if z, size := a.set.zoneOf(wire); z != nil {
				if n, ok := z.node(wire[:size]); ok {
					signed := a.q.do && z.mode == Presigned
					for _, typ := range [...]Type{TypeA, TypeAAAA} {
						if s := n.find(typ); s != "" {
							a.put(s, additionalCount, owner, signed)
						}
					}
				}
			}
		}
		off += fixed + dataSize(records[off:])
	}
}

// targeted reports whether one of the records has the target.
func targeted(records, target string, skip int) bool {
	for off := 0; off < len(records); off += fixed + dataSize(records[off:]) {
		if records[off+fixed+skip:off+fixed+dataSize(records[off:])] == target {
			return true
		}
	}
	return false
}

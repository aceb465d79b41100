package zone

import "slices"

// Outcome classifies the result of [Set.Answer].
type Outcome uint8

const (
	// Foreign means that the set is not authoritative for the question. Nothing was appended.
	Foreign Outcome = iota
	// Positive means that the answer has records.
	Positive
	// NoData means that the name exists, but has no records of the queried type.
	NoData
	// NoName means that the name does not exist (NXDOMAIN).
	NoName
	// Truncated means that the answer exceeds the size limit. An empty response with the TC flag was appended.
	Truncated
	// Sign means that the query requests signatures from an [Online] zone. Nothing was appended, and the caller must pass the query to
	// an online signer.
	Sign
)

// maxChain limits the number of CNAME records that one answer follows.
const maxChain = 8

// answer builds a response in out[start:]. The zone stores its RRsets already in wire format, so they only need to be copied and have
// their owner name, a compression pointer, set. In the methods, rel is a name in wire format without the zone's origin.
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

// Answer appends the response to q to dst. [Parse] must have returned [Ask] for q. The response never exceeds r.Max. Answer does not
// allocate if dst has enough capacity.
func (s *Set) Answer(dst []byte, q *Query, r *Reply) ([]byte, Outcome) {
	if q.class != classIN {
		return dst, Foreign
	}
	z, size := s.zoneOf(q.Name())
	if z == nil {
		return dst, Foreign
	}
	// The query requests signatures (the DNSSEC OK bit) from a zone that is signed at query time.
	if z.mode == Online && q.do {
		return dst, Sign
	}
	a := answer{set: s, q: q, start: len(dst), owner: headerSize, limit: len(dst) + r.Max}
	if q.edns {
		a.limit -= optSize + len(r.Options)
	}
	a.out = q.appendHeader(dst, Success, flagAA, r.Max)
	outcome, code := Truncated, Success
	if int(q.end) <= r.Max { // The question must fit, because the records' owner names point into it.
		outcome, code = a.lookup(z, q.name[:size])
	}
	switch outcome {
	case Foreign, Sign:
		return dst, outcome
	case Truncated:
		// Discard the records that did fit, and reset their counts.
		clear(a.out[a.start+answerCount : a.start+headerSize])
		a.out = a.out[:min(len(a.out), a.start+int(q.end))]
		a.out[a.start+2] |= flagTC
	}
	a.out[a.start+3] = byte(code)
	return q.appendOPT(a.out, a.start, code, r), outcome
}

// lookup answers for a name relative to the zone's origin, and follows aliases.
func (a *answer) lookup(z *Zone, rel []byte) (Outcome, Rcode) {
	outcome, code, alias := a.lookupName(z, rel)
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
		// The alias points outside the served zones, so the resolver follows it.
		case z == nil:
			return Positive, Success
		case z.mode == Online && a.q.do:
			return Sign, Success
		}
		if outcome, code, alias = a.lookupName(z, wire[:size]); alias == "" {
			return outcome, code
		}
	}
	return Positive, Success
}

// lookupName appends the answer for one name. For a CNAME it returns the target, and sets a.owner to the target's offset in the message.
func (a *answer) lookupName(z *Zone, rel []byte) (outcome Outcome, code Rcode, alias string) {
	signed := a.q.do && z.mode == Presigned
	n, ok := z.node(rel)
	// A partial zone is authoritative only for the names that it contains.
	if !ok && z.partial {
		return Foreign, Success, ""
	}
	if !ok {
		outcome, code = a.answerNegative(z, rel, NoName, signed)
		return outcome, code, ""
	}
	if s := n.find(a.q.typ); s != "" {
		at := len(a.out) - a.start
		if !a.appendRRset(s, answerCount, a.owner, signed) {
			return Truncated, Success, ""
		}
		a.appendAdditional(s, at)
		return Positive, Success, ""
	}
	s := n.find(TypeCNAME)
	switch {
	case a.q.typ == TypeANY:
		outcome, code = a.answerANY(z, n, rel, signed)
	case a.q.typ == TypeRRSIG:
		outcome, code = a.answerRRSIG(z, n, rel, signed)
	// There is no CNAME to follow. An NSEC query never follows one, because an alias has its own NSEC record.
	case s == "" || a.q.typ == TypeNSEC:
		outcome, code = a.answerNegative(z, rel, NoData, signed)
	default:
		target := len(a.out) - a.start + recordHeaderSize
		if !a.appendRRset(s, answerCount, a.owner, signed) {
			return Truncated, Success, ""
		}
		a.owner = target
		return Positive, Success, s.records()[recordHeaderSize:]
	}
	return outcome, code, ""
}

// appendRRset appends an RRset, with its signatures if signed is true. section is the header offset of the section's record count, and owner is
// the message offset of the owner name. If the RRset does not fit, it appends nothing and returns false.
func (a *answer) appendRRset(s rrset, section, owner int, signed bool) bool {
	size, records := s.size(), s.count()
	if signed {
		size, records = size+s.sigSize(), records+s.sigCount()
	}
	if len(a.out)+size > a.limit {
		return false
	}
	start := len(a.out)
	// The stride is the size of each record of an address set. It is zero for sets that are not rotated.
	if stride := s.stride(); stride != 0 {
		// Rotate the addresses by the query ID, which is effectively random.
		id := int(a.q.msg[0])<<8 | int(a.q.msg[1])
		first := id % s.count() * stride
		a.out = append(a.out, s[rrsetHeaderSize+first:rrsetHeaderSize+s.size()]...)
		a.out = append(a.out, s[rrsetHeaderSize:rrsetHeaderSize+first]...)
	} else {
		a.out = append(a.out, s.records()...)
	}
	if signed {
		a.out = append(a.out, s.signatures()...)
	}
	// The stored records already point to the question's name, which directly follows the header.
	if owner != headerSize {
		setOwnerPointers(a.out[start:], owner)
	}
	addToCount(a.out[a.start:], section, records)
	return true
}

// setOwnerPointers sets the owner of encoded records to a compression pointer to an offset.
func setOwnerPointers(records []byte, owner int) {
	for i := 0; i < len(records); i += recordHeaderSize + int(records[i+10])<<8 + int(records[i+11]) {
		records[i], records[i+1] = 0xc0|byte(owner>>8), byte(owner)
	}
}

// answerANY answers ANY minimally (RFC 8482): with a synthesized HINFO record or, if signatures are needed, with one RRset.
func (a *answer) answerANY(z *Zone, n node, rel []byte, signed bool) (Outcome, Rcode) {
	if n.empty() {
		return a.answerNegative(z, rel, NoData, signed)
	}
	minimal := z.hinfo
	if signed {
		off, _ := n.sets()
		minimal = rrset(n[off:])
	}
	if !a.appendRRset(minimal, answerCount, a.owner, signed) {
		return Truncated, Success
	}
	return Positive, Success
}

// answerRRSIG answers RRSIG with every signature of the name.
func (a *answer) answerRRSIG(z *Zone, n node, rel []byte, signed bool) (Outcome, Rcode) {
	found := 0
	for s := range n.rrsets {
		if len(a.out)+s.sigSize() > a.limit {
			return Truncated, Success
		}
		start := len(a.out)
		a.out = append(a.out, s.signatures()...)
		setOwnerPointers(a.out[start:], a.owner)
		found += s.sigCount()
	}
	if found == 0 {
		return a.answerNegative(z, rel, NoData, signed)
	}
	addToCount(a.out[a.start:], answerCount, found)
	return Positive, Success
}

// answerNegative adds the SOA of a negative answer (RFC 2308) and, if requested, the NSEC records that prove it (RFC 4035 section 3.1.3).
func (a *answer) answerNegative(z *Zone, rel []byte, outcome Outcome, signed bool) (Outcome, Rcode) {
	isAddressType := a.q.typ == TypeA || a.q.typ == TypeAAAA || a.q.typ == TypePTR
	if z.partial && !isAddressType && a.q.typ != TypeANY {
		return Foreign, Success // A partial zone has only address and PTR records.
	}
	code := Success
	if outcome == NoName {
		code = NameError // This also applies at the end of a CNAME chain (RFC 6604 section 2.1).
	}
	// The SOA is required for negative caching. It fails to fit only if the origin is extremely long.
	if !a.appendRRset(z.negative, authorityCount, a.owner+len(rel), signed) {
		return Truncated, code
	}
	if signed && !a.appendDenial(z, rel, outcome) {
		return Truncated, code
	}
	return outcome, code
}

// maxExtra bounds the names whose addresses one answer adds.
const maxExtra = 32

// appendAdditional adds the addresses of SRV or NS targets to the additional section, as far as they fit. at is the offset of s in the
// message.
func (a *answer) appendAdditional(s rrset, at int) {
	skip := 0
	switch s.typ() {
	case TypeSRV:
		skip = 6 // Priority, weight and port precede the target.
	// The data of an NS record is only the target.
	case TypeNS:
	default:
		return
	}
	records := s.records()
	var name [maxName]byte
	for i, off := 0, 0; i < maxExtra && off < len(records); i++ {
		target := records[off+recordHeaderSize+skip : off+recordHeaderSize+dataSize(records[off:])]
		owner := at + off + recordHeaderSize + skip
		// Skip duplicate targets, and targets beyond the 14-bit range of a compression pointer.
		if !hasTarget(records[:off], target, skip) && owner < 0x4000 {
			wire := name[:copy(name[:], target)]
			if z, size := a.set.zoneOf(wire); z != nil {
				if n, ok := z.node(wire[:size]); ok {
					signed := a.q.do && z.mode == Presigned
					for _, typ := range [...]Type{TypeA, TypeAAAA} {
						if s := n.find(typ); s != "" {
							a.appendRRset(s, additionalCount, owner, signed)
						}
					}
				}
			}
		}
		off += recordHeaderSize + dataSize(records[off:])
	}
}

// hasTarget reports whether one of the records has the target.
func hasTarget(records, target string, skip int) bool {
	for off := 0; off < len(records); off += recordHeaderSize + dataSize(records[off:]) {
		if records[off+recordHeaderSize+skip:off+recordHeaderSize+dataSize(records[off:])] == target {
			return true
		}
	}
	return false
}

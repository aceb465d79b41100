package zone

import (
	"hash/maphash"
	"unsafe"
)

// line is the size of a cache line, in octets.
const line = 64

// place is where a question's name was found, for the Answer that follows.
type place struct {
	set   *Set
	zone  *Zone
	hash  uint64
	shard shard
	// first is the first entry of the shard that may be the name's, or -1.
	first int32
	// size is the length of the relative name, in octets.
	size uint8
}

// ParseAll parses each message, like [Parse], into the query at the same index and looks up its name. It is only an optimization
// for [Set.Answer]: the memory fetches for several names overlap instead of stalling one after another.
func (s *Set) ParseAll(messages [][]byte, queries []Query, verdicts []Verdict) {
	for i, msg := range messages {
		verdicts[i] = Parse(msg, &queries[i])
	}
	for i := range messages {
		if q := &queries[i]; verdicts[i] == Ask && q.class == classIN {
			s.locate(q)
		}
	}
	for i := range messages {
		queries[i].place.toShard()
	}
	for i := range messages {
		queries[i].place.toEntry()
	}
}

// locate finds a question's zone and prefetches its directory entry. The apex needs no lookup.
func (s *Set) locate(q *Query) {
	z, size := s.zoneOf(q.Name())
	if z == nil || size == 0 {
		return
	}
	p := &q.place // Parse has cleared it.
	p.set, p.zone, p.size, p.first = s, z, uint8(size), -1
	p.hash = maphash.Bytes(z.names.seed, q.name[:size])
	z.names.prefetch(z.names.index(p.hash))
}

// toShard prefetches the shard's header.
func (p *place) toShard() {
	if p.set == nil {
		return
	}
	if p.shard = *p.zone.names.at(p.zone.names.index(p.hash)); p.shard != "" {
		prefetch(p.shard.address(0))
	}
}

// toEntry prefetches the name's entry. Most fit in two cache lines.
func (p *place) toEntry() {
	if p.shard == "" {
		return
	}
	i := p.shard.tagged(p.hash, 0)
	if p.first = int32(i); i >= 0 {
		n := p.shard.len()
		off, end := p.shard.offset(i, n), p.shard.offset(i+1, n)
		at := p.shard.address(off)
		prefetch(at)
		if next := off + line - int(uintptr(at)%line); next < end {
			prefetch(p.shard.address(next))
		}
	}
}

// prefetch prefetches the result of [directory.at]. Calling that would stall, because its nil check reads the page.
func (d *directory) prefetch(i int) {
	prefetch(unsafe.Add(unsafe.Pointer(d.pages[i/pageSize]), uintptr(i%pageSize)*unsafe.Sizeof(shard(""))))
}

// address returns where the octet at an offset is.
func (s shard) address(off int) unsafe.Pointer {
	return unsafe.Pointer(unsafe.StringData(string(s[off:])))
}

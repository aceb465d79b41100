package zone

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"slices"
)

// A shard is one bucket of a directory. It stores its names and their nodes (encoded records) in one block of memory without pointers,
// so a lookup touches only the header and one entry, and a change copies only about a dozen names. The empty string is a shard without
// names. With n names, the layout is:
//
//	2 bytes     n
//	n bytes     the low byte of each name's hash
//	4*n bytes   the offset of each entry
//	n entries   the name's length (1 byte), the name, its node
type shard string

// The directory is resized when the mean number of names per shard leaves this range.
const (
	maxLoad = 16
	minLoad = 4
)

func (s shard) len() int {
	if s == "" {
		return 0
	}
	return int(s[0])<<8 | int(s[1])
}

// entry returns the i-th relative name and its node.
func (s shard) entry(i int) (string, node) {
	n := s.len()
	offset := func(i int) int {
		if i == n {
			return len(s)
		}
		return int(binary.BigEndian.Uint32([]byte(s[2+n+4*i:][:4])))
	}
	e := s[offset(i):offset(i+1)]
	return string(e[1 : 1+int(e[0])]), node(e[1+int(e[0]):])
}

// An entry is a relative name with its hash and node.
type entry struct {
	hash uint64
	rel  string
	node node
}

func newShard(entries []entry) shard {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 1024), uint16(len(entries)))
	for _, e := range entries {
		b = append(b, byte(e.hash))
	}
	offset := 2 + 5*len(entries)
	for _, e := range entries {
		b = binary.BigEndian.AppendUint32(b, uint32(offset))
		offset += 1 + len(e.rel) + len(e.node)
	}
	for _, e := range entries {
		b = append(append(append(b, byte(len(e.rel))), e.rel...), e.node...)
	}
	return shard(b)
}

// pageSize is how many shards are copied together when one changes.
const pageSize = 64

type page [pageSize]shard

// A directory is a copy-on-write hash table from the names of a zone, relative to its origin, to their nodes. The top bits of a name's
// hash select its shard. Pages are immutable, so versions of a zone can share them.
type directory struct {
	seed  maphash.Seed
	pages []*page
	// There are 1<<bits shards and count names.
	bits, count int
}

func newDirectory(seed maphash.Seed, count int) directory {
	d := directory{seed: seed, bits: bits.Len(uint(max(count-1, 0) / maxLoad)), count: count}
	d.pages = make([]*page, (1<<d.bits+pageSize-1)/pageSize)
	for i := range d.pages {
		d.pages[i] = new(page)
	}
	return d
}

// index returns the number of the shard that a hash belongs to.
func (d *directory) index(hash uint64) int { return int(hash >> 1 >> (63 - d.bits)) }

func (d *directory) at(i int) *shard { return &d.pages[i/pageSize][i%pageSize] }

// all yields the relative names and their nodes.
func (d *directory) all(yield func(string, node) bool) {
	for i := range 1 << d.bits {
		for s, j := *d.at(i), 0; j < s.len(); j++ {
			if !yield(s.entry(j)) {
				return
			}
		}
	}
}

func (d *directory) find(rel []byte) (node, bool) {
	hash := maphash.Bytes(d.seed, rel)
	s := *d.at(d.index(hash))
	for i := range s.len() {
		if s[2+i] != byte(hash) {
			continue
		}
		if name, n := s.entry(i); name == string(rel) {
			return n, true
		}
	}
	return "", false
}

// with returns a copy of d with the changed nodes. An empty node removes its name. count is the resulting number of names. The copy
// shares all unchanged pages and shards with d, unless it has to be resized.
func (d *directory) with(changed map[string]node, count int) directory {
	next := directory{seed: d.seed, bits: d.bits, count: count, pages: slices.Clone(d.pages)}
	tooFull := count > maxLoad<<d.bits
	tooSparse := d.bits > 0 && count < minLoad<<d.bits
	resize := tooFull || tooSparse
	if resize {
		next = newDirectory(d.seed, count)
	}
	// shards collects the entries of each shard that must be rebuilt.
	shards := map[int][]entry{}
	add := func(rel string, n node) {
		hash := maphash.String(d.seed, rel)
		entries := shards[next.index(hash)]
		if n != "" {
			entries = append(entries, entry{hash, rel, n})
		}
		shards[next.index(hash)] = entries
	}
	keep := func(rel string, n node) bool {
		if _, replaced := changed[rel]; !replaced {
			add(rel, n)
		}
		return true
	}
	for rel, n := range changed {
		add(rel, n)
	}
	if resize {
		d.all(keep)
	}
	for i := range shards {
		// Copy a shared page before its first change.
		if p := i / pageSize; !resize && next.pages[p] == d.pages[p] {
			next.pages[p] = new(*d.pages[p])
		}
		for s, j := *next.at(i), 0; j < s.len(); j++ {
			keep(s.entry(j))
		}
		*next.at(i) = newShard(shards[i])
	}
	return next
}

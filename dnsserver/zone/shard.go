package zone

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"slices"
)

// A shard is the names of one hash range in one block of memory without pointers: their number (2 octets), the low octet
// of each name's hash, the offset of each entry (4 octets), and the entries: length of the name, name, node. So a lookup
// touches the head and the entry, and a change copies a dozen names. The empty shard has no names.
type shard string

// meanMost and meanLeast bound the mean number of names per shard. Beyond them, the directory is resized.
const (
	meanMost  = 16
	meanLeast = 4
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

// A directory finds shards by the top bits of a name's hash. Its pages are shared by versions and never change.
type directory struct {
	seed  maphash.Seed
	pages []*page
	// There are 1<<bits shards and count names.
	bits, count int
}

func newDirectory(seed maphash.Seed, count int) directory {
	d := directory{seed: seed, bits: bits.Len(uint(max(count-1, 0) / meanMost)), count: count}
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

// with returns the directory with changed nodes, of which empty ones remove their names, and count names in all. It shares what they
// do not touch, unless it needs another number of shards.
func (d *directory) with(changed map[string]node, count int) directory {
	next := directory{seed: d.seed, bits: d.bits, count: count, pages: slices.Clone(d.pages)}
	resize := count > meanMost<<d.bits || d.bits > 0 && count < meanLeast<<d.bits
	if resize {
		next = newDirectory(d.seed, count)
	}
	// shards holds the entries of each shard that is written anew.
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

package zone

import (
	"bytes"
	"sync"

	"github.com/google/btree"
)

// order lists the names that have records in DNSSEC canonical order (RFC 4034 section 6.1), to find a name's neighbours in the NSEC
// chain. It stores sort keys (see appendSortKey) in a copy-on-write B-tree that versions of a zone share. The origin, whose key is
// empty, is not stored.
type order struct{ keys *btree.BTreeG[[]byte] }

// clone returns an order that may be changed while o is read or cloned.
func (o order) clone() order {
	if o.keys == nil {
		return order{btree.NewG(32, func(a, b []byte) bool { return bytes.Compare(a, b) < 0 })}
	}
	shallow := *o.keys // Clone writes to its receiver.
	return order{shallow.Clone()}
}

// set adds or removes a name. rel is in wire format, without the origin.
func (o order) set(rel string, present bool) {
	if key := appendSortKey(make([]byte, 0, len(rel)), []byte(rel)); present {
		o.keys.ReplaceOrInsert(key)
	} else {
		o.keys.Delete(key)
	}
}

// pivots pools buffers for search keys. Passing the caller's key to the B-tree would make it escape to the heap.
var pivots = sync.Pool{New: func() any { return new([maxName + 2]byte) }}

// before returns the last key that is less than the given one; empty if there is none.
func (o order) before(key []byte) (found []byte) {
	pivot := pivots.Get().(*[maxName + 2]byte)
	defer pivots.Put(pivot)
	o.keys.DescendLessOrEqual(append(pivot[:0], key...), func(k []byte) bool {
		if !bytes.Equal(k, key) {
			found = k
		}
		return found == nil
	})
	return found
}

// after returns the first key that is greater than the given one; empty if there is none.
func (o order) after(key []byte) (found []byte) {
	o.keys.AscendGreaterOrEqual(append(key, 0), func(k []byte) bool {
		found = k
		return false
	})
	return found
}

// appendSortKey appends a key whose byte order is the canonical order of relative names. It consists of the labels in reverse, each
// followed by a zero byte: "www.eu" becomes "eu\x00www\x00". The key is as long as the name in wire format.
//
// A zero byte within a label becomes 1. That cannot cause a collision, because the names in a zone contain neither byte.
func appendSortKey(dst, rel []byte) []byte {
	var starts [maxName / 2]uint8
	n := 0
	for i := 0; i < len(rel); i += 1 + int(rel[i]) {
		starts[n] = uint8(i)
		n++
	}
	for n--; n >= 0; n-- {
		start := int(starts[n])
		for _, c := range rel[start+1 : start+1+int(rel[start])] {
			dst = append(dst, max(c, 1))
		}
		dst = append(dst, 0)
	}
	return dst
}

// appendKeyName appends the relative name of a sort key.
func appendKeyName(dst, key []byte) []byte {
	for len(key) > 0 {
		start := bytes.LastIndexByte(key[:len(key)-1], 0) + 1
		label := key[start : len(key)-1]
		dst = append(append(dst, byte(len(label))), label...)
		key = key[:start]
	}
	return dst
}

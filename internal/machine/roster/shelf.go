package roster

import (
	"cmp"
	"maps"
	"strings"
	"sync"
	"weak"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Shelf is a cache of decoded rosters (the member lists of pools). It keeps each entry for as long as anything else refers to it, so
// agents that use the same Shelf share the memory of their members. The zero value is ready to use, and a Shelf is safe for concurrent
// use.
type Shelf struct {
	// chunks is keyed by the hashes of a chunk's components, and rosters by Roster.Digest.
	chunks  weakMap[string, chunk]
	rosters weakMap[uint64, Roster]
}

// Reader decodes a component, which is a content-addressed piece of a desired state, into a message.
type Reader func(*agentv1.ComponentRef, proto.Message) error

// Check validates the members of a pool, and returns an error if they must not be used.
type Check func(pool string, members []*agentv1.Member) error

// Offer adds a roster's chunks to the cache, so that [Shelf.Decode] can reuse them.
func (s *Shelf) Offer(r *Roster) {
	for _, c := range r.chunks {
		_, _ = s.chunks.get(chunkKey(c.list().Ref, c.ready().Ref), func() (*chunk, error) { return c, nil })
	}
}

func chunkKey(list, ready *agentv1.ComponentRef) string {
	return string(list.GetHash()) + string(ready.GetHash())
}

// Decode returns the roster that a pool's components describe.
func (s *Shelf) Decode(pool string, refs []*agentv1.ComponentRef, read Reader, check Check) (*Roster, error) {
	byName, chunks := map[string]*agentv1.ComponentRef{}, map[uint32]*chunk{}
	for _, ref := range refs {
		byName[ref.Name] = ref
	}
	for _, list := range refs {
		suffix, ok := strings.CutPrefix(list.Name, membersPrefix)
		if !ok {
			continue
		}
		ready := byName[readyPrefix+suffix]
		c, err := s.chunks.get(chunkKey(list, ready), func() (*chunk, error) { return decodeChunk(pool, list, ready, read, check) })
		if err != nil {
			return nil, err
		}
		chunks[chunkOf(c.members[0].Index)] = c
	}
	r := fromChunks(pool, chunks)
	return s.rosters.get(r.Digest, func() (*Roster, error) { return r, nil })
}

// decodeChunk builds a chunk from the component that lists its members and the component that lists the ready ones. ready may be nil.
func decodeChunk(pool string, list, ready *agentv1.ComponentRef, read Reader, check Check) (*chunk, error) {
	var all, readyOnly agentv1.MemberChunk
	err := read(list, &all)
	if err == nil && ready != nil {
		err = read(ready, &readyOnly)
	}
	if err := cmp.Or(err, check(pool, all.Members)); err != nil {
		return nil, err
	}
	isReady := map[uint32]bool{}
	for _, m := range readyOnly.Members {
		isReady[m.Index] = true
	}
	for _, m := range all.Members {
		m.Ready = isReady[m.Index]
	}
	r, err := New(pool, all.Members...)
	if err != nil || len(r.chunks) != 1 {
		return nil, cmp.Or[error](err, errs.New(errs.Invalid, "cannot use component %s: it is not one chunk of members", list.Name))
	}
	return r.chunks[chunkOf(r.Members[0].Index)], nil
}

// Update applies changes to a roster, and checks that the result has the digest that the server sent.
func (s *Shelf) Update(before *Roster, u *agentv1.MemberUpdate, check Check) (*Roster, error) {
	return s.rosters.get(u.Digest, func() (*Roster, error) {
		var changes agentv1.MemberChanges
		if err := proto.Unmarshal(u.Changes, &changes); err != nil {
			return nil, errs.New(errs.Invalid, "cannot decode the changes of pool %s: %w", u.Pool, err)
		}
		after, err := before.With(&changes)
		if err == nil && after.Digest != u.Digest {
			err = errs.New(errs.Invalid, "cannot apply the changes of pool %s: the result is not the server's", u.Pool)
		}
		return after, cmp.Or(check(u.Pool, changes.Put), err)
	})
}

// weakMap is a map of weak pointers: a value can be garbage-collected once nothing else refers to it.
type weakMap[K comparable, V any] struct {
	mu     sync.Mutex
	values map[K]weak.Pointer[V]
	// sweepAt is the size at which the entries without a value are dropped.
	sweepAt int
}

// get returns the value for key. If there is none, it calls build and stores the result.
func (w *weakMap[K, V]) get(key K, build func() (*V, error)) (*V, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if v := w.values[key].Value(); v != nil {
		return v, nil
	}
	v, err := build()
	if err != nil {
		return nil, err
	}
	if len(w.values) >= w.sweepAt {
		maps.DeleteFunc(w.values, func(_ K, p weak.Pointer[V]) bool { return p.Value() == nil })
		w.sweepAt = 2*len(w.values) + 8
	}
	if w.values == nil {
		w.values = map[K]weak.Pointer[V]{}
	}
	w.values[key] = weak.Make(v)
	return v, nil
}

package roster

import (
	"maps"
	"sync"
	"weak"
)

// Shelf finds rosters by digest for as long as anything else refers to them. The zero value is ready, and it is safe for concurrent use.
type Shelf struct {
	mu      sync.Mutex
	rosters map[uint64]weak.Pointer[Roster]
}

// Get returns the roster with a digest. If there is none, it returns the result of build and shelves it under its own digest.
func (s *Shelf) Get(digest uint64, build func() (*Roster, error)) (*Roster, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.rosters[digest].Value(); r != nil {
		return r, nil
	}
	r, err := build()
	if err != nil {
		return nil, err
	}
	if s.rosters == nil {
		s.rosters = map[uint64]weak.Pointer[Roster]{}
	}
	maps.DeleteFunc(s.rosters, func(_ uint64, p weak.Pointer[Roster]) bool { return p.Value() == nil })
	s.rosters[r.Digest] = weak.Make(r)
	return r, nil
}

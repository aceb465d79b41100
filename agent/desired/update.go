package desired

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Update applies an incremental update from a server to before, and returns the result as a new State. A state consists of settings,
// which are components referenced by hash, and of one member list (roster) for each pool. An update may replace components and change
// members. Only what it changes is decoded again.
//
// The new Revision is a hash of the previous revision and the changes. It therefore changes with the members even if Hash, which
// identifies the configuration to apply, stays the same.
func (dec Decoder) Update(before *State, u *agentv1.Update) (*State, error) {
	s := *before
	s.PoolGeneration, s.Wait, s.Hold = u.PoolGeneration, u.Wait, u.Hold
	s.rosters, s.settings = maps.Clone(s.rosters), slices.Clone(s.settings)
	// An update without a hash leaves the configuration to apply unchanged.
	if len(u.Hash) > 0 {
		s.Hash = u.Hash
	}
	revisionInput := slices.Clone(s.Revision)
	for _, m := range u.Members {
		revisionInput = binary.BigEndian.AppendUint64(revisionInput, m.Digest)
		r, err := dec.Shelf.Update(cmp.Or(s.rosters[m.Pool], &roster.Roster{Pool: m.Pool}), m, validateMembers)
		if err != nil {
			return nil, err
		}
		if s.rosters[m.Pool] = r; len(r.Members) == 0 {
			delete(s.rosters, m.Pool)
		}
	}
	for _, ref := range u.Components {
		at := slices.IndexFunc(s.settings, func(old *agentv1.ComponentRef) bool { return old.Name == ref.Name })
		if at < 0 {
			return nil, errs.New(errs.Invalid, "cannot update component %q: there is none", ref.Name)
		}
		s.settings[at] = ref
		revisionInput = append(revisionInput, ref.Hash...)
	}
	if len(u.Members)+len(u.Components) > 0 {
		revision := sha256.Sum256(revisionInput)
		s.Revision, s.Members = revision[:], membersOf(s.rosters)
	}
	err := Check(&agentv1.Desired{Hash: s.Hash, Components: s.settings})
	if err == nil && len(u.Components) > 0 {
		err = dec.decodeSettings(&s)
	}
	if err != nil {
		return nil, err
	}
	return &s, nil
}

// Desired returns the message that describes the state.
func (s *State) Desired() *agentv1.Desired {
	d := &agentv1.Desired{Hash: s.Hash, PoolGeneration: s.PoolGeneration, Wait: s.Wait, Hold: s.Hold, Components: slices.Clone(s.settings)}
	for _, p := range s.MemberParts() {
		d.Components = append(d.Components, p.Ref)
	}
	return d
}

// Matches reports whether d describes the state, with its components in any order.
func (s *State) Matches(d *agentv1.Desired) bool {
	if !bytes.Equal(s.Hash, d.Hash) || s.PoolGeneration != d.PoolGeneration || s.Wait != d.Wait || !proto.Equal(s.Hold, d.Hold) {
		return false
	}
	hashes := make(map[string][]byte, len(d.Components))
	for _, ref := range d.Components {
		hashes[ref.Name] = ref.Hash
	}
	own := s.Desired().Components
	differs := func(ref *agentv1.ComponentRef) bool { return !bytes.Equal(ref.Hash, hashes[ref.Name]) }
	return len(own) == len(d.Components) && !slices.ContainsFunc(own, differs)
}

// MemberParts returns the components of the state's membership with their bodies. A nil state has none.
func (s *State) MemberParts() (parts []roster.Part) {
	if s != nil {
		for _, pool := range slices.Sorted(maps.Keys(s.rosters)) {
			parts = append(parts, s.rosters[pool].Parts()...)
		}
	}
	return parts
}

package desired

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Update returns the state that an update makes of s. Its cost is that of what has changed.
func (dec Decoder) Update(s *State, u *agentv1.Update) (*State, error) {
	rosters := maps.Clone(s.rosters)
	for _, m := range u.Members {
		r, err := dec.update(cmp.Or(rosters[m.Pool], &roster.Roster{Pool: m.Pool}), m)
		if err != nil {
			return nil, err
		}
		if rosters[m.Pool] = r; len(r.Members) == 0 {
			delete(rosters, m.Pool)
		}
	}
	d := &agentv1.Desired{Hash: u.Hash, PoolGeneration: u.PoolGeneration, Wait: u.Wait, Hold: u.Hold}
	if len(d.Hash) == 0 {
		d.Hash = s.Hash
	}
	d.Components = append(make([]*agentv1.ComponentRef, 0, len(s.desired.Components)+2), u.Components...)
	for _, ref := range s.desired.Components {
		replaces := func(other *agentv1.ComponentRef) bool { return other.Name == ref.Name }
		if _, ofMembers := roster.PoolOf(ref.Name); !ofMembers && !slices.ContainsFunc(u.Components, replaces) {
			d.Components = append(d.Components, ref)
		}
	}
	for _, r := range rosters {
		for _, p := range r.Parts {
			d.Components = append(d.Components, p.Ref)
		}
	}
	slices.SortFunc(d.Components, func(a, b *agentv1.ComponentRef) int { return cmp.Compare(a.Name, b.Name) })
	if err := Check(d); err != nil {
		return nil, err
	}
	next := newState(d, rosters)
	if len(u.Components) == 0 {
		next.Machine, next.Pool, next.VPN = s.Machine, s.Pool, s.VPN
	} else if err := dec.settings(next); err != nil {
		return nil, err
	}
	return next, nil
}

// update applies changes to a pool's membership, and checks that the result is the server's.
func (dec Decoder) update(before *roster.Roster, u *agentv1.MemberUpdate) (*roster.Roster, error) {
	after, err := dec.Shelf.Get(u.Digest, func() (*roster.Roster, error) {
		var changes agentv1.MemberChanges
		if err := proto.Unmarshal(u.Changes, &changes); err != nil {
			return nil, errs.New(errs.Invalid, "cannot decode the changes of pool %s: %w", u.Pool, err)
		}
		if err := validateMembers(u.Pool, changes.Put); err != nil {
			return nil, err
		}
		return before.With(&changes)
	})
	if err == nil && after.Digest != u.Digest {
		return nil, errs.New(errs.Invalid, "cannot apply the changes of pool %s: the result is not the server's", u.Pool)
	}
	return after, err
}

// Desired returns the list of the state's components. It must not be changed.
func (s *State) Desired() *agentv1.Desired { return s.desired }

// MemberParts yields the components of the state's membership with their bodies. A nil state has none.
func (s *State) MemberParts() iter.Seq[roster.Part] {
	return func(yield func(roster.Part) bool) {
		if s == nil {
			return
		}
		for _, r := range s.rosters {
			for _, p := range r.Parts {
				if !yield(p) {
					return
				}
			}
		}
	}
}

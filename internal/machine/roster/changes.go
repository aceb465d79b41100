package roster

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Pairs yields the old and the new member of each slot for which two sorted lists do not share one. Either is nil if the slot came or went.
func Pairs(before, after []*agentv1.Member) iter.Seq2[*agentv1.Member, *agentv1.Member] {
	return func(yield func(was, is *agentv1.Member) bool) {
		for i, j := 0, 0; i < len(before) || j < len(after); {
			var was, is *agentv1.Member
			switch {
			case i < len(before) && j < len(after) && before[i] == after[j]:
				i, j = i+1, j+1
				continue
			case j == len(after) || i < len(before) && before[i].GetIndex() < after[j].GetIndex():
				was, i = before[i], i+1
			case i == len(before) || before[i].GetIndex() > after[j].GetIndex():
				is, j = after[j], j+1
			default:
				was, is, i, j = before[i], after[j], i+1, j+1
			}
			if !yield(was, is) {
				return
			}
		}
	}
}

// Diff returns what turns one sorted list of members into another. named reports whether that touches a member with an address.
func Diff(before, after []*agentv1.Member) (c *agentv1.MemberChanges, named bool) {
	c = &agentv1.MemberChanges{}
	for was, is := range Pairs(before, after) {
		switch {
		case is == nil:
			c.Removed = append(c.Removed, was.Index)
		case was == nil || !sameButForReadiness(was, is):
			c.Put = append(c.Put, is)
		case was.Ready != is.Ready:
			c.Toggled = append(c.Toggled, is.Index)
		default:
			continue
		}
		named = named || was.GetAddress() != "" || is.GetAddress() != ""
	}
	return c, named
}

// sameButForReadiness compares two members of one slot. A batch compares so many that proto.Equal would be most of its cost.
func sameButForReadiness(a, b *agentv1.Member) bool {
	sameHolder := a.Name == b.Name && a.MachineId == b.MachineId && a.Leaving == b.Leaving
	sameAddresses := SameNames(a, b) && a.VpnAddress == b.VpnAddress && slices.Equal(a.OtherAddresses, b.OtherAddresses)
	return sameHolder && sameAddresses && bytes.Equal(a.ProtoReflect().GetUnknown(), b.ProtoReflect().GetUnknown())
}

// With returns the roster after changes, whose members it keeps. It ignores the removal or toggling of a slot that it does not have.
func (r *Roster) With(c *agentv1.MemberChanges) (*Roster, error) {
	e := editor{Roster: r, edited: map[uint32]*chunk{}}
	for _, index := range c.GetRemoved() {
		e.set(index, true, func(*agentv1.Member) *agentv1.Member { return nil })
	}
	for _, index := range c.GetToggled() {
		e.set(index, false, func(m *agentv1.Member) *agentv1.Member {
			if m == nil {
				return nil
			}
			return withReady(m, !m.Ready)
		})
	}
	for _, m := range c.GetPut() {
		e.set(m.Index, true, func(*agentv1.Member) *agentv1.Member { return m })
	}
	if e.err != nil || len(e.edited) == 0 {
		return r, e.err
	}
	chunks := make(map[uint32]*chunk, len(r.chunks))
	maps.Copy(chunks, r.chunks)
	for number, one := range e.edited {
		if chunks[number] = one; len(one.members) == 0 {
			delete(chunks, number)
		} else {
			one.seal(r.Pool)
		}
	}
	return join(r.Pool, chunks), nil
}

// editor changes copies of a roster's chunks.
type editor struct {
	*Roster
	edited map[uint32]*chunk
	err    error
}

// set replaces the member of a slot by what change makes of it. Either may be nil. relist is false if only its readiness changes.
func (e *editor) set(index uint32, relist bool, change func(*agentv1.Member) *agentv1.Member) {
	c := e.edited[chunkOf(index)]
	if c == nil {
		c = &chunk{}
		if old := e.chunks[chunkOf(index)]; old != nil {
			c = &chunk{members: slices.Clone(old.members), digest: old.digest, list: old.list}
		}
		e.edited[chunkOf(index)] = c
	}
	if relist {
		c.list = nil
	}
	var was *agentv1.Member
	at, found := Find(c.members, index)
	if found {
		was = c.members[at]
		c.members = slices.Delete(c.members, at, at+1)
	}
	is := change(was)
	if is != nil {
		c.members = slices.Insert(c.members, at, is)
	}
	less, _ := digestOf(was) // It has been encoded before.
	more, err := digestOf(is)
	c.digest, e.err = c.digest-less+more, cmp.Or(e.err, err)
}

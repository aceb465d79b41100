package roster

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Diff returns what turns one sorted list of members into another. named reports whether that touches a member with an address.
func Diff(before, after []*agentv1.Member) (c *agentv1.MemberChanges, named bool) {
	c = &agentv1.MemberChanges{}
	for len(before) > 0 || len(after) > 0 {
		var was, is *agentv1.Member
		switch {
		case len(after) == 0 || len(before) > 0 && before[0] != after[0] && before[0].Index < after[0].Index:
			was, before = before[0], before[1:]
		case len(before) == 0 || before[0] != after[0] && before[0].Index > after[0].Index:
			is, after = after[0], after[1:]
		default:
			was, is, before, after = before[0], after[0], before[1:], after[1:]
		}
		switch {
		case was == is:
			continue
		case is == nil:
			c.Removed = append(c.Removed, was.Index)
		case was == nil || !proto.Equal(withReady(was, is.Ready), is):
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

// With returns the roster after changes, whose members it keeps. It ignores the removal or toggling of a slot that it does not have.
func (r *Roster) With(c *agentv1.MemberChanges) (*Roster, error) {
	edited, relisted := map[uint32][]*agentv1.Member{}, map[uint32]bool{}
	edit := func(index uint32, change func(list []*agentv1.Member, at int, found bool) []*agentv1.Member) {
		number := chunkOf(index)
		list, ok := edited[number]
		if old := r.chunks[number]; !ok && old != nil {
			list = slices.Clone(old.members)
		}
		at, found := Find(list, index)
		edited[number] = change(list, at, found)
	}
	for _, index := range c.GetRemoved() {
		relisted[chunkOf(index)] = true
		edit(index, func(list []*agentv1.Member, at int, found bool) []*agentv1.Member {
			if found {
				return slices.Delete(list, at, at+1)
			}
			return list
		})
	}
	for _, index := range c.GetToggled() {
		edit(index, func(list []*agentv1.Member, at int, found bool) []*agentv1.Member {
			if found {
				list[at] = withReady(list[at], !list[at].Ready)
			}
			return list
		})
	}
	for _, m := range c.GetPut() {
		relisted[chunkOf(m.Index)] = true
		edit(m.Index, func(list []*agentv1.Member, at int, found bool) []*agentv1.Member {
			if !found {
				return slices.Insert(list, at, m)
			}
			list[at] = m
			return list
		})
	}
	if len(edited) == 0 && r.chunks != nil {
		return r, nil
	}
	next := &Roster{Pool: r.Pool, chunks: map[uint32]*chunk{}}
	maps.Copy(next.chunks, r.chunks)
	for number, members := range edited {
		if len(members) == 0 {
			delete(next.chunks, number)
			continue
		}
		var err error
		if next.chunks[number], err = r.chunks[number].with(r.Pool, number, members, !relisted[number]); err != nil {
			return nil, err
		}
	}
	next.Members = make([]*agentv1.Member, 0, len(r.Members)+len(c.GetPut()))
	for _, number := range slices.Sorted(maps.Keys(next.chunks)) {
		one := next.chunks[number]
		next.Members, next.Parts = append(next.Members, one.members...), append(next.Parts, one.list)
		if one.ready.Ref != nil {
			next.Parts = append(next.Parts, one.ready)
		}
	}
	Sort(next.Parts)
	next.Digest = Digest(next.Parts)
	return next, nil
}

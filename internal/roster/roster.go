// Package roster holds the membership of one pool, as servers send it and agents keep it.
//
// A [Roster] is immutable, and so are its members. One that is derived from another shares all that did not change, so a change costs
// one chunk's encoding. Both sides encode with this package, which lets an agent arrive at the server's components from a difference.
package roster

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// ChunkSize is the number of slots in one component.
const ChunkSize = 256

// The component members/POOL/CHUNK lists some of a pool's members, and ready/POOL/CHUNK the indexes of the ready ones among them.
const (
	membersPrefix = "members/"
	readyPrefix   = "ready/"
)

// Roster is the membership of a pool.
type Roster struct {
	Pool string
	// Members are sorted by index. Empty slots are among them.
	Members []*agentv1.Member
	// Parts are the components, sorted by name.
	Parts []Part
	// Digest identifies the content: see [Digest].
	Digest uint64

	chunks map[uint32]*chunk
}

// Part is an encoded component.
type Part struct {
	Ref  *agentv1.ComponentRef
	Body []byte
	// Wanted returns its input to the hash of a desired state. It is nil if the component needs no convergence.
	Wanted func() []byte
}

// chunk holds the members of ChunkSize slots. ready has no Ref if none is.
type chunk struct {
	members     []*agentv1.Member
	list, ready Part
}

func chunkOf(index uint32) uint32 { return (max(index, 1) - 1) / ChunkSize }

// New returns the roster of members, in any order. It keeps them.
func New(pool string, members ...*agentv1.Member) (*Roster, error) {
	return (&Roster{Pool: pool}).With(&agentv1.MemberChanges{Put: members})
}

// PoolOf returns the pool whose membership a component belongs to, or false if it is another kind of component.
func PoolOf(component string) (string, bool) {
	rest, ok := strings.CutPrefix(component, membersPrefix)
	if !ok {
		rest, ok = strings.CutPrefix(component, readyPrefix)
	}
	pool, _, _ := strings.Cut(rest, "/")
	return pool, ok
}

// Decode returns the roster that a pool's components describe.
func Decode(pool string, parts []Part) (*Roster, error) {
	var members []*agentv1.Member
	ready := map[uint32]bool{}
	for _, p := range parts {
		var c agentv1.MemberChunk
		if err := proto.Unmarshal(p.Body, &c); err != nil {
			return nil, errs.New(errs.Invalid, "cannot decode component %s: %w", p.Ref.GetName(), err)
		}
		if strings.HasPrefix(p.Ref.GetName(), membersPrefix) {
			members = append(members, c.Members...)
			continue
		}
		for _, m := range c.Members {
			ready[m.GetIndex()] = true
		}
	}
	for _, m := range members {
		m.Ready = ready[m.Index]
	}
	return New(pool, members...)
}

// Digest returns the [Roster.Digest] of a pool's components, which must be sorted by name.
func Digest(parts []Part) uint64 {
	h := sha256.New()
	for _, p := range parts {
		h.Write(p.Ref.GetHash())
	}
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// with returns the chunk, which may be nil, with other members. If only their readiness differs, the list is kept.
func (c *chunk) with(pool string, number uint32, members []*agentv1.Member, sameList bool) (next *chunk, err error) {
	next = &chunk{members: members}
	suffix := pool + "/" + strconv.FormatUint(uint64(number), 10)
	if sameList {
		next.list = c.list
	} else if next.list, err = encodeList(membersPrefix+suffix, pool, members); err != nil {
		return nil, err
	}
	var ready []*agentv1.Member
	indexes := make([]agentv1.Member, len(members))
	for i, m := range members {
		if m.Ready {
			indexes[i].Index = m.Index
			ready = append(ready, &indexes[i])
		}
	}
	if len(ready) > 0 {
		next.ready, err = Encode(readyPrefix+suffix, &agentv1.MemberChunk{Pool: pool, Members: ready})
		next.ready.Wanted = nil
	}
	return next, err
}

// encodeList encodes members without their readiness. Their further addresses affect only DNS answers, and are left out of what is wanted.
func encodeList(name, pool string, members []*agentv1.Member) (Part, error) {
	encode := func(strip func(*agentv1.Member) *agentv1.Member) (Part, error) {
		c := &agentv1.MemberChunk{Pool: pool, Members: make([]*agentv1.Member, len(members))}
		for i, m := range members {
			c.Members[i] = strip(m)
		}
		return Encode(name, c)
	}
	whole, err := encode(func(m *agentv1.Member) *agentv1.Member { return withReady(m, false) })
	if slices.ContainsFunc(members, func(m *agentv1.Member) bool { return len(m.FurtherAddresses) > 0 }) {
		whole.Wanted = sync.OnceValue(func() []byte {
			bare, _ := encode(Bare) // It has less than what was just encoded.
			return bare.Ref.GetHash()
		})
	}
	return whole, err
}

// Encode returns a message as a component.
func Encode(name string, m proto.Message) (Part, error) {
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return Part{}, errs.New(errs.Invalid, "cannot encode component %s: %w", name, err)
	}
	hash := sha256.Sum256(body)
	return Part{Ref: &agentv1.ComponentRef{Name: name, Hash: hash[:]}, Body: body, Wanted: func() []byte { return hash[:] }}, nil
}

// Sort sorts components by name.
func Sort(parts []Part) {
	slices.SortFunc(parts, func(a, b Part) int { return cmp.Compare(a.Ref.Name, b.Ref.Name) })
}

// Bare returns a copy of a member without what affects only DNS answers.
func Bare(m *agentv1.Member) *agentv1.Member {
	bare := clone(m)
	bare.Ready, bare.FurtherAddresses = false, nil
	return bare
}

func withReady(m *agentv1.Member, ready bool) *agentv1.Member {
	if m.Ready != ready {
		m = clone(m)
		m.Ready = ready
	}
	return m
}

// clone is a quicker proto.Clone that shares the further addresses.
func clone(m *agentv1.Member) *agentv1.Member {
	c := &agentv1.Member{
		Name: m.Name, Fqdn: m.Fqdn, Index: m.Index, Address: m.Address, MachineId: m.MachineId, Ready: m.Ready,
		VpnAddress: m.VpnAddress, FurtherAddresses: m.FurtherAddresses, Leaving: m.Leaving,
	}
	if unknown := m.ProtoReflect().GetUnknown(); len(unknown) > 0 {
		c.ProtoReflect().SetUnknown(unknown)
	}
	return c
}

package desired

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// State is the desired state of one machine. It is immutable; bodies are shared between machines.
type State struct {
	// Desired is sent to the agent first. Its components are sorted by name. Its hash omits readiness and helper programs; the latter
	// differ between builds, whose members must agree on whether a machine has converged.
	Desired *agentv1.Desired
	// Level is the feature level that an agent needs to understand this state. One of a lower level must not get it.
	Level  uint32
	own    part
	common *common
	hash   string
	// revision hashes all components, also those that Desired.Hash leaves out.
	revision [sha256.Size]byte
}

// part is an encoded component. It is immutable.
type part struct {
	ref  *agentv1.ComponentRef
	body []byte
	// convergeHash is the hash without the fields that need no convergence, or nil if there are none.
	convergeHash []byte
}

// Hash returns the hash of the desired state in lower case hexadecimal, as agents' reports are recorded.
func (c *State) Hash() string { return c.hash }

// parts returns all components in order of name.
func (c *State) parts() []part { return append([]part{c.own}, c.common.parts...) }

// Body returns the body of the component with the hash.
func (c *State) Body(hash []byte) ([]byte, bool) {
	if string(c.own.ref.Hash) == string(hash) {
		return c.own.body, true
	}
	for _, p := range c.common.parts {
		if string(p.ref.Hash) == string(hash) {
			return p.body, true
		}
	}
	return nil, false
}

// Secrets returns the revisions of the secrets that the pool component refers to, by name.
func (c *State) Secrets() (map[string]uint64, error) {
	var pool agentv1.PoolComponent
	for _, p := range c.common.parts {
		if p.ref.Name == "pool" {
			if err := proto.Unmarshal(p.body, &pool); err != nil {
				return nil, errs.New(errs.Internal, "cannot read a component that was just compiled: %w", err)
			}
		}
	}
	revisions := make(map[string]uint64, len(pool.GetSecrets()))
	for _, ref := range pool.GetSecrets() {
		revisions[ref.GetName()] = ref.GetRevision()
	}
	return revisions, nil
}

// Equal reports whether an agent that has c needs no update for other. Unlike the hash it covers every component.
func (c *State) Equal(other *State) bool {
	return c.revision == other.revision && c.Desired.GetWait() == other.Desired.GetWait() &&
		proto.Equal(c.Desired.GetHold(), other.Desired.GetHold())
}

// common holds the components that the machines of a pool share, in order of name. It is immutable.
type common struct {
	parts []part
	// wanted is their input to the hash of a desired state. revision hashes all of them.
	wanted   []byte
	revision [sha256.Size]byte
}

func newCommon(parts []part) *common {
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.ref.Name, b.ref.Name) })
	c := &common{parts: parts}
	var all []byte
	for _, p := range parts {
		all, c.wanted = appendHash(all, p.ref.Name, p.ref.Hash), p.appendWanted(c.wanted)
	}
	c.revision = sha256.Sum256(all)
	return c
}

// appendWanted appends a component's input to the hash of a desired state. Readiness has none.
func (p part) appendWanted(to []byte) []byte {
	switch {
	case strings.HasPrefix(p.ref.Name, readyPrefix):
		return to
	case p.convergeHash != nil:
		return appendHash(to, p.ref.Name, p.convergeHash)
	}
	return appendHash(to, p.ref.Name, p.ref.Hash)
}

func appendHash(to []byte, name string, hash []byte) []byte {
	return append(append(append(to, name...), 0), hash...)
}

// assemble hashes components: each name, a zero octet and the component's hash, in order of name. The name of the machine's own
// sorts before all others.
func assemble(own part, shared *common, generation uint64) *State {
	wanted := sha256.New()
	wanted.Write(own.appendWanted(nil))
	wanted.Write(shared.wanted)
	d := &agentv1.Desired{PoolGeneration: generation, Hash: wanted.Sum(nil)}
	d.Components = append(make([]*agentv1.ComponentRef, 0, 1+len(shared.parts)), own.ref)
	for _, p := range shared.parts {
		d.Components = append(d.Components, p.ref)
	}
	revision := sha256.Sum256(slices.Concat(own.ref.Hash, shared.revision[:]))
	return &State{Desired: d, own: own, common: shared, hash: hex.EncodeToString(d.Hash), revision: revision}
}

func encode(name string, m proto.Message) (part, error) {
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return part{}, errs.New(errs.Internal, "cannot encode component %s: %w", name, err)
	}
	hash := sha256.Sum256(body)
	return part{ref: &agentv1.ComponentRef{Name: name, Hash: hash[:]}, body: body}, nil
}

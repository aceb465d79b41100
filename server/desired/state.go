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
	Level uint32
	parts []part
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
func (c *State) Hash() string { return hex.EncodeToString(c.Desired.Hash) }

// Body returns the body of the component with the hash.
func (c *State) Body(hash []byte) ([]byte, bool) {
	for _, p := range c.parts {
		if string(p.ref.Hash) == string(hash) {
			return p.body, true
		}
	}
	return nil, false
}

// Secrets returns the revisions of the secrets that the pool component refers to, by name.
func (c *State) Secrets() (map[string]uint64, error) {
	var pool agentv1.PoolComponent
	for _, p := range c.parts {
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

// assemble hashes components: each name, a zero octet and the component's hash, in order of name. Readiness is left out of
// the hash of the desired state.
func assemble(parts []part, generation uint64) *State {
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.ref.Name, b.ref.Name) })
	d := &agentv1.Desired{PoolGeneration: generation}
	wanted, all := sha256.New(), sha256.New()
	for _, p := range parts {
		name := append([]byte(p.ref.Name), 0)
		all.Write(name)
		all.Write(p.ref.Hash)
		if !strings.HasPrefix(p.ref.Name, readyPrefix) {
			convergeHash := p.convergeHash
			if convergeHash == nil {
				convergeHash = p.ref.Hash
			}
			wanted.Write(name)
			wanted.Write(convergeHash)
		}
		d.Components = append(d.Components, p.ref)
	}
	d.Hash = wanted.Sum(nil)
	c := &State{Desired: d, parts: parts}
	all.Sum(c.revision[:0])
	return c
}

func encode(name string, m proto.Message) (part, error) {
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return part{}, errs.New(errs.Internal, "cannot encode component %s: %w", name, err)
	}
	hash := sha256.Sum256(body)
	return part{ref: &agentv1.ComponentRef{Name: name, Hash: hash[:]}, body: body}, nil
}

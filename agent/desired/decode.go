package desired

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Bounds of what is accepted. They are far above what a server compiles, and keep a damaged cache from filling memory.
const (
	MaxComponents = 4096
	MaxComponent  = 16 << 20
)

// Names of the components other than membership.
const (
	machineName = "machine"
	poolName    = "pool"
	vpnName     = "vpn"
)

// Check reports whether a Desired message is well formed, before any component is asked for.
func Check(d *agentv1.Desired) error {
	if len(d.Hash) != sha256.Size {
		return errs.New(errs.Invalid, "cannot use desired state: its hash has %d bytes", len(d.Hash))
	}
	if len(d.Components) > MaxComponents {
		return errs.New(errs.Invalid, "cannot use desired state: %d components, more than %d", len(d.Components), MaxComponents)
	}
	seen := make(map[string]bool, len(d.Components))
	for _, ref := range d.Components {
		if len(ref.Hash) != sha256.Size || ref.Name == "" || seen[ref.Name] {
			return errs.New(errs.Invalid, "cannot use desired state: component %q has an invalid hash or is listed twice", ref.Name)
		}
		seen[ref.Name] = true
	}
	if !seen[machineName] || !seen[poolName] {
		return errs.New(errs.Invalid, "cannot use desired state: component machine or pool is missing")
	}
	return nil
}

// Decoder builds states. All its errors have kind errs.Invalid.
type Decoder struct {
	// Body returns a component's body by its hash.
	Body func(hash []byte) ([]byte, bool)
	// Validate checks the resources' settings.
	Validate func(*State, *Validator)
	// Shelf has the membership that need not be decoded again.
	Shelf *roster.Shelf
}

// Decode is [Decoder.Decode] for a single state.
func Decode(d *agentv1.Desired, body func(hash []byte) ([]byte, bool), validate func(*State, *Validator)) (*State, error) {
	return Decoder{body, validate, &roster.Shelf{}}.Decode(d)
}

// Decode builds the State for a Desired message. Unknown components, which a newer server may send, are ignored.
func (dec Decoder) Decode(d *agentv1.Desired) (*State, error) {
	if err := Check(d); err != nil {
		return nil, err
	}
	parts, rosters := map[string][]roster.Part{}, map[string]*roster.Roster{}
	for _, ref := range d.Components {
		if pool, ok := roster.PoolOf(ref.Name); ok {
			parts[pool] = append(parts[pool], roster.Part{Ref: ref})
		}
	}
	for pool := range parts {
		var err error
		if rosters[pool], err = dec.roster(pool, parts[pool]); err != nil {
			return nil, err
		}
	}
	s := newState(d, rosters)
	if err := dec.settings(s); err != nil {
		return nil, err
	}
	return s, nil
}

// roster returns the membership of a pool from its components, which have no bodies yet.
func (dec Decoder) roster(pool string, parts []roster.Part) (*roster.Roster, error) {
	return dec.Shelf.Get(roster.Digest(parts), func() (r *roster.Roster, err error) {
		for i, p := range parts {
			if parts[i].Body, err = dec.body(p.Ref); err != nil {
				return nil, err
			}
		}
		if r, err = roster.Decode(pool, parts); err != nil {
			return nil, err
		}
		return r, validateMembers(pool, r.Members)
	})
}

// newState returns a state that still lacks the machine, the pool and the VPN.
func newState(d *agentv1.Desired, rosters map[string]*roster.Roster) *State {
	s := &State{
		Hash: d.Hash, PoolGeneration: d.PoolGeneration, Wait: d.Wait, Hold: d.Hold,
		Members: make(map[string][]*agentv1.Member, len(rosters)), desired: d, rosters: rosters,
	}
	var revision []byte
	for _, pool := range slices.Sorted(maps.Keys(rosters)) {
		s.Members[pool], revision = rosters[pool].Members, binary.BigEndian.AppendUint64(revision, rosters[pool].Digest)
	}
	for _, ref := range d.Components {
		if _, ofMembers := roster.PoolOf(ref.Name); !ofMembers {
			revision = append(revision, ref.Hash...)
		}
	}
	s.Revision = revision
	return s
}

// settings decodes the machine, the pool and the VPN into s, and validates them.
func (dec Decoder) settings(s *State) error {
	vpn := &agentv1.VpnComponent{}
	s.Machine, s.Pool = &agentv1.MachineComponent{}, &agentv1.PoolComponent{}
	known := map[string]proto.Message{machineName: s.Machine, poolName: s.Pool, vpnName: vpn}
	for _, ref := range s.desired.Components {
		if known[ref.Name] == nil {
			continue
		}
		data, err := dec.body(ref)
		if err != nil {
			return err
		}
		if err := proto.Unmarshal(data, known[ref.Name]); err != nil {
			return errs.New(errs.Invalid, "cannot decode component %s: %w", ref.Name, err)
		}
	}
	s.VPN = vpn.Nodes
	v := &Validator{seen: map[[2]string]bool{}}
	validateCommon(s, v)
	dec.Validate(s, v)
	return v.err
}

func (dec Decoder) body(ref *agentv1.ComponentRef) ([]byte, error) {
	data, ok := dec.Body(ref.Hash)
	if !ok {
		return nil, errs.New(errs.Invalid, "cannot decode desired state: the body of component %s is missing", ref.Name)
	}
	return data, nil
}

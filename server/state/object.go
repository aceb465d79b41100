package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// RowOf returns the row within an object, or nil if it holds none.
func RowOf(o *provisionrv1.Object) any {
	switch kind := o.GetKind().(type) {
	case *provisionrv1.Object_Pool:
		return kind.Pool
	case *provisionrv1.Object_Zone:
		return kind.Zone
	case *provisionrv1.Object_Network:
		return kind.Network
	case *provisionrv1.Object_Provider:
		return kind.Provider
	case *provisionrv1.Object_User:
		return kind.User
	case *provisionrv1.Object_Token:
		return kind.Token
	case *provisionrv1.Object_Machine:
		return kind.Machine
	case *provisionrv1.Object_Slot:
		return kind.Slot
	case *provisionrv1.Object_AddressClaim:
		return kind.AddressClaim
	case *provisionrv1.Object_Event:
		return kind.Event
	case *provisionrv1.Object_Member:
		return kind.Member
	case *provisionrv1.Object_Vpn:
		return kind.Vpn
	case *provisionrv1.Object_VpnPeer:
		return kind.VpnPeer
	case *provisionrv1.Object_Secret:
		return kind.Secret
	case *provisionrv1.Object_ZoneKey:
		return kind.ZoneKey
	case *provisionrv1.Object_Revision:
		return kind.Revision
	case *provisionrv1.Object_Workflow:
		return kind.Workflow
	case *provisionrv1.Object_WorkflowRun:
		return kind.WorkflowRun
	}
	return nil
}

// ObjectOf wraps a row as an object, or returns nil if no object can hold it.
func ObjectOf(row any) *provisionrv1.Object {
	switch row := row.(type) {
	case *provisionrv1.Pool:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: row}}
	case *provisionrv1.Zone:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Zone{Zone: row}}
	case *provisionrv1.Network:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Network{Network: row}}
	case *provisionrv1.Provider:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Provider{Provider: row}}
	case *provisionrv1.User:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_User{User: row}}
	case *provisionrv1.Token:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Token{Token: row}}
	case *provisionrv1.Machine:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Machine{Machine: row}}
	case *provisionrv1.Slot:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Slot{Slot: row}}
	case *provisionrv1.AddressClaim:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_AddressClaim{AddressClaim: row}}
	case *provisionrv1.Event:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Event{Event: row}}
	case *provisionrv1.Member:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Member{Member: row}}
	case *provisionrv1.Vpn:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Vpn{Vpn: row}}
	case *provisionrv1.VpnPeer:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_VpnPeer{VpnPeer: row}}
	case *provisionrv1.Secret:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Secret{Secret: row}}
	case *provisionrv1.ZoneKey:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_ZoneKey{ZoneKey: row}}
	case *provisionrv1.Revision:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Revision{Revision: row}}
	case *provisionrv1.Workflow:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_Workflow{Workflow: row}}
	case *provisionrv1.WorkflowRun:
		return &provisionrv1.Object{Kind: &provisionrv1.Object_WorkflowRun{WorkflowRun: row}}
	}
	return nil
}

// The kinds of name owners.
const (
	OwnerPool   = "pool"
	OwnerSlot   = "slot"
	OwnerZone   = "zone"
	OwnerMember = "server"
)

// PoolNames yields a pool's name and those of its aliases, endpoints and records. It omits its slots.
func (s *Snapshot) PoolNames(p *provisionrv1.Pool) iter.Seq[NameOwner] {
	zone, pool := s.ZoneName(p), p.GetMetadata().GetName()
	names := slices.Concat([]string{pool}, p.GetSpec().GetAliases())
	for _, e := range p.GetSpec().GetEndpoints() {
		names = append(names, EndpointName(pool, e))
	}
	for _, r := range p.GetSpec().GetRecords() {
		names = append(names, r.GetName())
	}
	return func(yield func(NameOwner) bool) {
		for _, name := range names {
			if !yield(NameOwner{Zone: zone, Name: name, Kind: OwnerPool, Owner: pool}) {
				return
			}
		}
	}
}

// EndpointName returns the name of a service that a pool offers (RFC 2782), within its zone.
func EndpointName(pool string, e *provisionrv1.PoolEndpoint) string {
	return "_" + e.GetService() + "._" + cmp.Or(e.GetProtocol(), "tcp") + "." + pool
}

// SlotName returns the registry entry of a slot of the pool.
func (s *Snapshot) SlotName(p *provisionrv1.Pool, slot string) NameOwner {
	return NameOwner{Zone: s.ZoneName(p), Name: slot, Kind: OwnerSlot, Owner: p.GetMetadata().GetName()}
}

// ZoneNames yields the names of a whole zone's static records.
func ZoneNames(z *provisionrv1.Zone) iter.Seq[NameOwner] {
	zone := z.GetMetadata().GetName()
	return func(yield func(NameOwner) bool) {
		for _, r := range z.GetSpec().GetRecords() {
			if !yield(NameOwner{Zone: zone, Name: r.GetName(), Kind: OwnerZone, Owner: zone}) {
				return
			}
		}
	}
}

// NameServer returns the name, within each zone, of a member as a name server.
func NameServer(m *provisionrv1.Member) string {
	if name := m.GetNameServer(); name != "" {
		return name
	}
	return "ns-" + m.GetMetadata().GetName()
}

// MemberName returns the registry entry of a member in a zone.
func MemberName(zone string, m *provisionrv1.Member) NameOwner {
	return NameOwner{Zone: zone, Name: NameServer(m), Kind: OwnerMember, Owner: m.GetMetadata().GetName()}
}

// rebuildNames derives the name registry from the other tables. Static records need no entries, because they are looked up in their zone.
func (tx *Tx) rebuildNames() error {
	claim := func(n NameOwner) error {
		if held := tx.ClaimName(n); held != nil {
			return fmt.Errorf("%w: the name %s of zone %s has two owners, %s and %s", ErrTorn, n.Name, n.Zone, held.Owner, n.Owner)
		}
		return nil
	}
	for z := range tx.Zones() {
		for m := range tx.Members() {
			if err := claim(MemberName(z.GetMetadata().GetName(), m)); err != nil {
				return err
			}
		}
	}
	for p := range tx.Pools() {
		for n := range tx.PoolNames(p) {
			if err := claim(n); err != nil {
				return err
			}
		}
		for slot := range tx.SlotsOf(p.GetMetadata().GetName()) {
			if err := claim(tx.SlotName(p, slot.GetMetadata().GetName())); err != nil {
				return err
			}
		}
	}
	return tx.err
}

// Object returns a stored object, or nil. Kinds are spelled as in manifests.
func (s *Snapshot) Object(kind, name string) *provisionrv1.Object {
	switch kind {
	case "Pool":
		return stored(s.Pool(name))
	case "Zone":
		return stored(s.WholeZone(name))
	case "Network":
		return stored(s.Network(name))
	case "Provider":
		return stored(s.Provider(name))
	case "User":
		return stored(s.User(name))
	case "Vpn":
		return stored(s.Vpn(name))
	case "VpnPeer":
		return stored(s.VpnPeer(name))
	case "Workflow":
		return stored(s.Workflow(name))
	}
	return nil
}

// stored wraps a row, or returns nil for a nil row.
func stored[T comparable](row T) *provisionrv1.Object {
	var none T
	if row == none {
		return nil
	}
	return ObjectOf(row)
}

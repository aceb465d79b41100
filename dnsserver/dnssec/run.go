package dnssec

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// run is one signing of one version of a zone.
type run struct {
	*Signer
	// draft is the new version with stale signatures and NSEC records. former, if not nil, has signatures that may be reused.
	draft, former *zone.Zone
}

// isDerived reports whether a signer makes the records of a type.
func isDerived(typ zone.Type) bool {
	return typ == zone.TypeRRSIG || typ == zone.TypeNSEC || isKeyType(typ)
}

// sign returns the changes that sign the origin, the changed names, their predecessors in the NSEC chain, and the names of base for
// which due is true. With a nil due, base is not searched.
func (s *Signer) sign(ctx context.Context, base, former *zone.Zone, serial uint32, changes []zone.Change, due func(name string) bool) ([]zone.Change, error) {
	if base.Origin() != s.Origin() || base.Mode() != zone.Presigned {
		return nil, fmt.Errorf("cannot sign zone %s with the keys of %s", base.Origin(), s.Origin())
	}
	// names are those to sign, and whether base has data for them.
	names := map[string]bool{s.Origin(): true}
	if due != nil {
		for r := range base.All() {
			if !names[r.Name] && due(r.Name) {
				names[r.Name] = !isDerived(r.Type)
			}
		}
	}
	var plain []zone.Change
	for name, hasData := range names {
		if !hasData {
			plain = append(plain, zone.Change{Name: name})
		}
	}
	for _, c := range changes {
		plain = append(plain, s.plain(c))
	}
	draft, err := base.With(serial, plain)
	if err != nil {
		return nil, fmt.Errorf("cannot sign zone %s: %w", s.Origin(), err)
	}
	for _, c := range plain {
		names[c.Name] = true
		if had := len(signedOf(base, c.Name).sets) > 0; had != (len(c.Records) > 0) {
			before, _ := draft.Neighbours(c.Name)
			names[before] = true
		}
	}
	r := run{Signer: s, draft: draft}
	if former != nil && s.hasActiveKey(former) {
		r.former = former
	}
	return r.signAll(ctx, slices.Sorted(maps.Keys(names)))
}

// plain returns a change with its name in lower case, and without the records that the signer or the zone makes.
func (s *Signer) plain(c zone.Change) zone.Change {
	plain := zone.Change{Name: dns.CanonicalName(c.Name)}
	for _, r := range c.Records {
		if r.Name = plain.Name; !isDerived(r.Type) && !s.isZones(r) {
			plain.Records = append(plain.Records, r)
		}
	}
	return plain
}

// isZones reports whether a zone makes a record itself.
func (s *Signer) isZones(r zone.Record) bool {
	return r.Type == zone.TypeSOA || r.Type == zone.TypeNS && r.Name == s.Origin()
}

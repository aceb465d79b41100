package dnssec

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// signingRun is the state needed to sign one version of a zone.
type signingRun struct {
	*Signer
	// draft is the new version, whose signatures and NSEC records are still stale. former, if not nil, is an earlier version whose
	// signatures may be reused.
	draft, former *zone.Zone
}

// isSignerGenerated reports whether the signer generates the records of this type.
func isSignerGenerated(typ zone.Type) bool {
	return typ == zone.TypeRRSIG || typ == zone.TypeNSEC || isKeyType(typ)
}

// sign returns the given changes to base together with the signatures and NSEC records they need. It signs the origin, the changed
// names, their predecessors in the NSEC chain, and every name of base for which due returns true. If due is nil, base is not scanned.
func (s *Signer) sign(
	ctx context.Context, base, former *zone.Zone, serial uint32, changes []zone.Change, due func(name string) bool,
) ([]zone.Change, error) {
	if base.Origin() != s.Origin() || base.Mode() != zone.Presigned {
		return nil, fmt.Errorf("cannot sign zone %s with the keys of %s", base.Origin(), s.Origin())
	}
	// The keys of names are the names to sign. The value is false if a name has only generated records left. Such a name is deleted.
	names := map[string]bool{s.Origin(): true}
	if due != nil {
		for r := range base.All() {
			if !names[r.Name] && due(r.Name) {
				names[r.Name] = !isSignerGenerated(r.Type)
			}
		}
	}
	var unsigned []zone.Change
	for name, hasData := range names {
		if !hasData {
			unsigned = append(unsigned, zone.Change{Name: name})
		}
	}
	for _, c := range changes {
		unsigned = append(unsigned, s.stripGenerated(c))
	}
	draft, err := base.With(serial, unsigned)
	if err != nil {
		return nil, fmt.Errorf("cannot sign zone %s: %w", s.Origin(), err)
	}
	for _, c := range unsigned {
		names[c.Name] = true
		// Adding or removing a name changes the NSEC record of its predecessor.
		if had := len(signedRecordsOf(base, c.Name).sets) > 0; had != (len(c.Records) > 0) {
			before, _ := draft.Neighbours(c.Name)
			names[before] = true
		}
	}
	r := signingRun{Signer: s, draft: draft}
	// Earlier signatures can be reused only if the active key made them.
	if former != nil && s.hasActiveKey(former) {
		r.former = former
	}
	return r.signAll(ctx, slices.Sorted(maps.Keys(names)))
}

// stripGenerated returns c with its name in lower case, and without the records that the signer or package zone generates.
func (s *Signer) stripGenerated(c zone.Change) zone.Change {
	plain := zone.Change{Name: dns.CanonicalName(c.Name)}
	for _, r := range c.Records {
		if r.Name = plain.Name; !isSignerGenerated(r.Type) && !s.isZoneGenerated(r) {
			plain.Records = append(plain.Records, r)
		}
	}
	return plain
}

// isZoneGenerated reports whether package zone generates r itself, as it does the SOA record and the origin's NS records.
func (s *Signer) isZoneGenerated(r zone.Record) bool {
	return r.Type == zone.TypeSOA || (r.Type == zone.TypeNS && r.Name == s.Origin())
}

package dnszone

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Signing provides the DNSSEC keys of zones. A zone is signed either in advance (presigned) or at query time (online). Origins are zone
// names without the final dot.
//
// The results must depend only on the snapshot, so that all servers produce the same signatures. The [Publisher] picks up new results
// only when the DNS data changes, so a command that changes keys must also count as such a change.
type Signing interface {
	// Mode returns the signing mode in effect: wanted, or unsigned while the zone has no active key.
	Mode(s *state.Snapshot, origin string, wanted zone.Signing) zone.Signing
	// Signer returns the signer of a [zone.Presigned] zone.
	Signer(s *state.Snapshot, origin string) (Signer, error)
	// Keys returns the records of the keys of a zone of mode [zone.Online].
	Keys(s *state.Snapshot, origin string) []zone.Record
}

// Signer signs the versions of one zone. dnssec.Signer implements it.
type Signer interface {
	// Sign extends unsigned changes to those that produce the next signed version of base.
	Sign(ctx context.Context, base *zone.Zone, serial uint32, changes []zone.Change) ([]zone.Change, error)
	// SignAll returns the changes that sign a zone. Former is the version before, or nil.
	SignAll(ctx context.Context, plain, former *zone.Zone) ([]zone.Change, error)
}

// requestedSigning returns the signing mode that a zone object requests.
func requestedSigning(z *provisionrv1.Zone) zone.Signing {
	switch z.GetSpec().GetDnssec() {
	case "presigned":
		return zone.Presigned
	case "online":
		return zone.Online
	}
	return zone.Unsigned
}

// mode returns the signing mode in effect.
func (c Config) mode(s *state.Snapshot, origin string, wanted zone.Signing) zone.Signing {
	if c.Signing == nil || wanted == zone.Unsigned {
		return zone.Unsigned
	}
	return c.Signing.Mode(s, origin, wanted)
}

// SignedZone is a zone that requires signing, whether it has a key yet or not.
type SignedZone struct {
	// Origin has no final dot.
	Origin string
	// Mode is [zone.Presigned] or [zone.Online].
	Mode zone.Signing
	// TTL is the zone's largest TTL.
	TTL time.Duration
}

// Signed returns the zones that require signing, sorted by origin. Reverse zones follow the default zone.
func Signed(s *state.Snapshot) []SignedZone {
	if s.Cluster() == nil || !anyZoneRequestsSigning(s) {
		return nil
	}
	var out []SignedZone
	for _, z := range newLayout(s, Config{}).zones {
		if z.wanted != zone.Unsigned {
			out = append(out, SignedZone{Origin: z.name, Mode: z.wanted, TTL: time.Duration(z.ttl) * time.Second})
		}
	}
	slices.SortFunc(out, func(a, b SignedZone) int { return strings.Compare(a.Origin, b.Origin) })
	return out
}

// anyZoneRequestsSigning reports whether any zone requests signing. It is much cheaper than computing the layout.
func anyZoneRequestsSigning(s *state.Snapshot) bool {
	return slices.ContainsFunc(slices.Collect(s.Zones()), func(z *provisionrv1.Zone) bool { return requestedSigning(z) != zone.Unsigned })
}

package state

import (
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// CheckReservedAddresses refuses a spec that adds a public address which another pool has reserved. present is the stored pool, or nil.
// The addresses that it lists are not checked, so that pools which share one since [replay.AddressesMayBeShared] can still be scaled.
func (s *Snapshot) CheckReservedAddresses(present, pool *provisionrv1.Pool) *errs.Error {
	if s.Replays(replay.AddressesMayBeShared) {
		return nil
	}
	had := reservationsOf(present)
	added := slices.DeleteFunc(reservationsOf(pool), func(r reservation) bool { return slices.Contains(had, r) })
	if len(added) == 0 {
		return nil
	}
	for other := range s.Pools() {
		name, owner := pool.GetMetadata().GetName(), other.GetMetadata().GetName()
		if owner == name || other.GetMetadata().GetDeleted() != nil {
			continue
		}
		for _, taken := range reservationsOf(other) {
			// Separate private clouds may have the same range of floating addresses.
			same := func(r reservation) bool {
				return r.address == taken.address && s.SameAccount(r.provider, taken.provider)
			}
			if slices.ContainsFunc(added, same) {
				return errs.New(errs.Conflict, "pool %s cannot reserve the address %s: pool %s has reserved it", name, taken.address, owner).
					WithHint("choose another address, or remove it from placement.publicAddresses with `provisionr edit pool %s`", owner)
			}
		}
	}
	return nil
}

type reservation struct {
	provider string
	address  netip.Addr
}

func reservationsOf(pool *provisionrv1.Pool) (all []reservation) {
	for _, provider := range spec.Providers(pool.GetSpec()) {
		for _, written := range spec.At(pool.GetSpec(), provider).GetPlacement().GetPublicAddresses() {
			if address, err := netip.ParseAddr(written); err == nil {
				all = append(all, reservation{provider, address.Unmap()})
			}
		}
	}
	return all
}

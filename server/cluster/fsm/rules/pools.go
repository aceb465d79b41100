package rules

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// References checks, after all objects are written, that their references exist.
func References(s *state.Snapshot, objects []*provisionrv1.Object) *errs.Error {
	for _, o := range objects {
		if n := o.GetNetwork(); n != nil {
			if p := n.GetSpec().GetProvider(); p != "" && s.Provider(p) == nil {
				return errs.New(errs.Invalid, "network %s names provider %s, which does not exist", n.GetMetadata().GetName(), text.Head(p, MaxName))
			}
		}
		p := o.GetPool()
		if p == nil {
			continue
		}
		for _, provider := range spec.Providers(p.GetSpec()) {
			if err := placeExists(s, p, provider); err != nil {
				return err
			}
		}
		if vpn := p.GetSpec().GetVpn(); vpn != nil && s.Vpn(vpn.GetName()) == nil {
			return errs.New(errs.Invalid, "pool %s names vpn %s, which does not exist", p.GetMetadata().GetName(), text.Head(vpn.GetName(), MaxName))
		}
	}
	return nil
}

// placeExists checks that one of a pool's providers exists, and that the pool's network there exists and belongs to no other provider.
func placeExists(s *state.Snapshot, pool *provisionrv1.Pool, provider string) *errs.Error {
	name, p := pool.GetMetadata().GetName(), state.At(pool, provider)
	if s.Provider(provider) == nil {
		return errs.New(errs.Invalid, "pool %s names provider %s, which does not exist", name, text.Head(provider, MaxName))
	}
	network := s.NetworkOf(p)
	if network == nil && p.GetSpec().GetNetwork() != "" {
		return errs.New(errs.Invalid, "pool %s names network %s, which does not exist", name, text.Head(p.GetSpec().GetNetwork(), MaxName))
	}
	if owner := network.GetSpec().GetProvider(); owner != "" && owner != provider {
		return errs.New(errs.Invalid, "pool %s is of provider %s, its network %s of provider %s",
			name, provider, network.GetMetadata().GetName(), owner).
			WithHint("give each provider's network under spec.perProvider, or none for its default one")
	}
	return nil
}

// KeepsPlace refuses to change the DNS zone of a pool that has machines. present is the stored pool.
func KeepsPlace(s *state.Snapshot, present, pool *provisionrv1.Pool) *errs.Error {
	switch name := pool.GetMetadata().GetName(); {
	case !s.HasMachines(name):
	case s.ZoneName(present) != s.ZoneName(pool):
		return errs.New(errs.Conflict, "pool %s has machines: its zone cannot change", name).WithHint("scale the pool to 0 first, or make another pool")
	case s.Replays(replay.PoolsCannotMove) && !slices.Equal(s.NamedPlaces(present), s.NamedPlaces(pool)):
		return errs.New(errs.Conflict, "pool %s has machines: its provider and network cannot change yet", name).WithHint(automaticLevelHint)
	}
	return nil
}

// Size refuses a size that the pool's autoscaling or expiry would revert immediately.
func Size(pool *provisionrv1.Pool, size uint32) *errs.Error {
	name, s, expired := pool.GetMetadata().GetName(), pool.GetSpec().GetScaling(), pool.GetFleet().GetExpired()
	switch {
	case expired && size > 0:
		return errs.New(errs.Conflict, "pool %s has expired", name).WithHint("change or remove its spec.ttl first")
	case !expired && s != nil && (size < s.GetMin() || size > s.GetMax()):
		return errs.New(errs.Conflict, "pool %s cannot have size %d: it scales between %d and %d", name, size, s.GetMin(), s.GetMax()).
			WithHint("change spec.scaling.min or spec.scaling.max")
	}
	return nil
}

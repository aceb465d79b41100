package zonekeys

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// parentInterval is how often the leader asks for the DS records of each signed zone.
	parentInterval = 5 * time.Minute
	// dsMargin is added to a key's DsUntil, which then needs to be stored only once in that time.
	dsMargin = time.Hour
)

// checkParentTrusts returns an error unless a zone would validate with key alone: its parent has that key's DS record, or none at all.
func (k *Keeper) checkParentTrusts(ctx context.Context, key *provisionrv1.ZoneKey) error {
	origin := key.GetOrigin()
	public, err := dnssec.Public(origin, key.GetPublicKey())
	if err != nil {
		return err
	}
	delegation, err := k.cfg.AskParent(ctx, origin)
	if err != nil {
		return errs.New(errs.Unavailable, "cannot ask for the DS records of zone %s: %w", origin, err).
			WithHint("start the servers with --ds-resolver and a resolver that knows the parent zone, or `none` if there is no parent")
	}
	if delegation.Secure() && !delegation.Names(public) {
		const refusal = "the parent of zone %s has no DS record for key %d, so validating resolvers still need the old key"
		return errs.New(errs.Conflict, refusal, origin, key.GetTag()).
			WithHint("add this record to the parent zone, and wait for the TTL of its DS records: %s", public.DSText())
	}
	return nil
}

// WatchParents records until when resolvers may have a DS record of each signed zone, so that nobody turns signing off before then. It
// returns ctx's error when that ends. Only the leader may call it.
func (k *Keeper) WatchParents(ctx context.Context) error {
	for {
		s := k.cfg.State.Read()
		for _, z := range dnszone.Signed(s) {
			if err := k.recordDelegation(ctx, s, z.Origin); err != nil && ctx.Err() == nil {
				k.cfg.Logger.Warn("cannot follow the DS records of a zone", "zone", z.Origin, "err", err)
			}
		}
		if !times.Sleep(ctx, parentInterval) {
			return ctx.Err()
		}
	}
}

func (k *Keeper) recordDelegation(ctx context.Context, s *state.Snapshot, origin string) error {
	active := s.ActiveZoneKey(origin)
	if active == nil || s.FeatureLevel() < state.LevelSafeDefaults {
		return nil
	}
	delegation, askErr := k.cfg.AskParent(ctx, origin)
	now, recorded := k.cfg.Now(), s.DSUntil(origin)
	// Without an answer, a record that was there is taken to be there still.
	inParent := delegation.Secure() || askErr != nil && now.Before(recorded)
	// The parent may keep the record until just before the next look.
	needed := now.Add(2*parentInterval + delegation.TTL)
	if !inParent || needed.Before(active.GetDsUntil().AsTime()) {
		return askErr
	}
	updated := proto.CloneOf(active)
	updated.Signed, updated.DsUntil = nil, timestamppb.New(needed.Add(dsMargin))
	if err := k.cfg.Put(ctx, put(updated)); err != nil {
		return err
	}
	return askErr
}

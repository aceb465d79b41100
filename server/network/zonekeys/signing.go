package zonekeys

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

var _ dnszone.Signing = (*Keeper)(nil)

// signer caches a zone's signer with the key rows that it was built from. Rows are immutable, so comparing pointers detects changes.
type signer struct {
	rows []*provisionrv1.ZoneKey
	*dnssec.Signer
}

// Mode returns the signing mode in effect for a zone: wanted, or unsigned while the zone has no active key.
func (k *Keeper) Mode(s *state.Snapshot, origin string, wanted zone.Signing) zone.Signing {
	if s.ActiveZoneKey(canonical(origin)) == nil {
		return zone.Unsigned
	}
	return wanted
}

// Signer returns a signer with the zone's decrypted keys. It returns the same signer until those keys or their signing time change.
func (k *Keeper) Signer(s *state.Snapshot, origin string) (dnszone.Signer, error) {
	origin = canonical(origin)
	rows := keysOf(s, origin)
	k.mu.Lock()
	defer k.mu.Unlock()
	if present := k.signers[origin]; present.Signer != nil && slices.Equal(present.rows, rows) {
		return present.Signer, nil
	}
	states, err := k.open(s, rows)
	if err != nil {
		return nil, err
	}
	made, err := dnssec.New(dnssec.Config{
		Keys: states, Signed: s.ActiveZoneKey(origin).GetSigned().AsTime(), Progress: k.progress(origin),
	})
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot sign zone %s: %w", origin, err)
	}
	k.signers[origin] = signer{rows, made}
	return made, nil
}

// progress logs each quarter of the signing of a large zone.
func (k *Keeper) progress(origin string) func(done, total int) {
	var logged atomic.Int64
	return func(done, total int) {
		quarter := int64(4 * done / max(total, 1))
		if before := logged.Load(); quarter != before && logged.CompareAndSwap(before, quarter) {
			k.cfg.Logger.Info("signing dns zone", "zone", origin, "names", done, "of", total)
		}
	}
}

// Keys returns the DNS records that publish a zone's keys. It decrypts no private keys.
func (k *Keeper) Keys(s *state.Snapshot, origin string) []zone.Record {
	origin = canonical(origin)
	var states []dnssec.KeyState
	for _, row := range keysOf(s, origin) {
		st, err := dnssec.ParseState(row.GetState())
		if err != nil {
			continue
		}
		if key, err := dnssec.Public(origin, row.GetPublicKey()); err == nil {
			states = append(states, dnssec.KeyState{Key: key, State: st})
		}
	}
	return dnssec.KeyRecords(origin, states)
}

// open decrypts keys. The caller holds mu.
func (k *Keeper) open(s *state.Snapshot, rows []*provisionrv1.ZoneKey) ([]dnssec.KeyState, error) {
	states := make([]dnssec.KeyState, 0, len(rows))
	for _, row := range rows {
		st, err := dnssec.ParseState(row.GetState())
		if err != nil {
			return nil, errs.New(errs.Internal, "cannot use zone key %s: %w", row.GetMetadata().GetName(), err)
		}
		key, err := k.openOne(s, row)
		if err != nil {
			return nil, err
		}
		states = append(states, dnssec.KeyState{Key: key, State: st})
	}
	return states, nil
}

func (k *Keeper) openOne(s *state.Snapshot, row *provisionrv1.ZoneKey) (*dnssec.Key, error) {
	name := row.GetMetadata().GetName()
	if key := k.opened[name]; key != nil && bytes.Equal(key.Public(), row.GetPublicKey()) {
		return key, nil
	}
	private, err := k.cfg.Sealer.OpenZoneKey(row)
	if err != nil {
		return nil, err
	}
	defer clear(private)
	key, err := dnssec.Parse(row.GetOrigin(), private)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot use zone key %s: %w", name, err)
	}
	if !bytes.Equal(key.Public(), row.GetPublicKey()) {
		return nil, errs.New(errs.Internal, "cannot use zone key %s: its private part is another key's", name)
	}
	if len(k.opened) >= k.pruneAt {
		k.prune(s)
	}
	k.opened[name] = key
	return key, nil
}

// prune evicts removed keys and their signers from the caches.
func (k *Keeper) prune(s *state.Snapshot) {
	maps.DeleteFunc(k.opened, func(name string, _ *dnssec.Key) bool { return s.ZoneKey(name) == nil })
	maps.DeleteFunc(k.signers, func(origin string, _ signer) bool { return s.ActiveZoneKey(origin) == nil })
	k.pruneAt = 2*len(k.opened) + 64
}

// OnlineSigner signs responses at query time. dnssec.Online implements it.
type OnlineSigner interface {
	SetKeys(keys []dnssec.KeyState) error
}

// Follow keeps an online signer's keys current, and returns nil when ctx ends. The signer gets no keys while no zone is signed online. A
// key that cannot be decrypted is retried, because the data key may arrive later.
func (k *Keeper) Follow(ctx context.Context, online OnlineSigner) error {
	failed := map[string]bool{}
	for {
		changed := k.cfg.State.Watch(state.TableZoneKeys, state.TableZones)
		s := k.cfg.State.Read()
		if err := online.SetKeys(k.onlineKeys(s, failed)); err != nil {
			k.cfg.Logger.Error("cannot sign answers with the present dnssec keys", "err", err)
		}
		if len(failed) == 0 {
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			}
			continue
		}
		if !k.awaitRetry(ctx, changed, s.SealedKey()) {
			return nil
		}
	}
}

// awaitRetry waits for a change of keys or zones, a new data key, or the retry delay. It returns false when ctx ends.
func (k *Keeper) awaitRetry(ctx context.Context, changed <-chan struct{}, sealed *raftlogv1.SealedKey) bool {
	again := time.After(retryDelay)
	for {
		// Every change of a name also wakes this watch, so check that the data key differs.
		cluster := k.cfg.State.Watch(state.TableCluster)
		if k.cfg.State.Read().SealedKey() != sealed {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
			return true
		case <-again:
			return true
		case <-cluster:
		}
	}
}

// onlineKeys returns all keys if any zone is signed online, because the set of reverse zones changes with the networks. A zone whose
// keys cannot be decrypted does not affect the others: it is added to failed and reported once.
func (k *Keeper) onlineKeys(s *state.Snapshot, failed map[string]bool) []dnssec.KeyState {
	before := maps.Clone(failed)
	clear(failed)
	if !slices.ContainsFunc(slices.Collect(s.Zones()), func(z *provisionrv1.Zone) bool { return z.GetSpec().GetDnssec() == "online" }) {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	var all []dnssec.KeyState
	for row := range s.ZoneKeys() {
		if row.GetState() != state.KeyActive {
			continue
		}
		states, err := k.open(s, keysOf(s, row.GetOrigin()))
		if err != nil {
			if failed[row.GetOrigin()] = true; !before[row.GetOrigin()] {
				k.cfg.Logger.Error("cannot open dnssec keys; trying again", "zone", row.GetOrigin(), "err", err)
			}
			continue
		}
		all = append(all, states...)
	}
	return all
}

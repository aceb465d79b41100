package dnssec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// KeyState is a key of a zone and its state.
type KeyState struct {
	Key   *Key
	State State
}

// Config configures a [Signer].
type Config struct {
	// Keys are the zone's keys. All must have their private part, and exactly one must be active.
	Keys []KeyState
	// Signed is the signing time that all servers have agreed on. See [Tick].
	Signed time.Time
	// Progress, if set, is called with the number of names signed so far when a run signs more than a few thousand. It is called from
	// several goroutines.
	Progress func(done, total int)
}

// Signer adds DNSSEC signatures and NSEC records to successive versions of one zone. It is immutable and safe for concurrent use.
// Create a new Signer when the keys or the signing time change.
type Signer struct {
	active *Key
	keys   []*Key
	// records are the DNSKEY, CDS and CDNSKEY records.
	records  []zone.Record
	schedule schedule
	progress func(done, total int)
}

// New returns a signer. The keys must belong to one zone, have distinct tags and private parts, and exactly one must be active.
func New(cfg Config) (*Signer, error) {
	keys, active, err := checkKeys(cfg.Keys)
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot sign: %w", err)
	// Signatures may be dated up to Interval+Backdating before the signing time, which must not be before 1970. This rejects an unset
	// time.
	case cfg.Signed.Unix() < int64((Interval+Backdating)/time.Second):
		return nil, errors.New("cannot sign: no signing time")
	}
	s := &Signer{
		active: active, keys: keys, records: keyRecords(cfg.Keys),
		schedule: schedule{tick: tickOf(cfg.Signed)}, progress: cfg.Progress,
	}
	if s.progress == nil {
		s.progress = func(int, int) {}
	}
	return s, nil
}

// checkKeys validates the keys of one zone. It returns them sorted by tag, and the active key.
func checkKeys(states []KeyState) (keys []*Key, active *Key, err error) {
	for _, ks := range states {
		switch {
		case ks.Key == nil || ks.Key.private == nil:
			return nil, nil, errors.New("a key has no private part")
		case ks.State < Published || ks.State > Retired:
			return nil, nil, fmt.Errorf("key %s: %s", ks.Key, ks.State)
		case ks.State == Active && active != nil:
			return nil, nil, fmt.Errorf("keys %s and %s are both active", active, ks.Key)
		case ks.State == Active:
			active = ks.Key
		}
		keys = append(keys, ks.Key)
	}
	if active == nil {
		return nil, nil, errors.New("no key is active")
	}
	slices.SortFunc(keys, func(a, b *Key) int { return cmp.Compare(a.tag, b.tag) })
	for i, k := range keys {
		switch {
		case k.origin != active.origin:
			return nil, nil, fmt.Errorf("key %s is not of zone %s", k, active.origin)
		case i > 0 && keys[i-1].tag == k.tag:
			return nil, nil, fmt.Errorf("two keys %s", k)
		}
	}
	return keys, active, nil
}

// Origin returns the zone's name in lower case, with final dot.
func (s *Signer) Origin() string { return s.active.origin }

// Sign returns the given changes plus the signature and NSEC changes that they require. Pass the result to base.With with the same
// serial. RRSIG, NSEC, DNSKEY, CDS and CDNSKEY records in the input are ignored. Even without changes, the new version gets its own
// SOA and renews the signatures that are due.
//
// The whole zone is signed if base is unsigned, was signed with other keys, or its signing time is [Interval] or more away. Signing
// stops when ctx ends. A large zone uses half of the processors, leaving the rest to answer queries.
func (s *Signer) Sign(ctx context.Context, base *zone.Zone, serial uint32, changes []zone.Change) ([]zone.Change, error) {
	// due selects the unchanged names that need new signatures: all names if base is unsigned or has other keys, and otherwise those
	// whose renewal time lies between the two signing times. A tick is a signing time, counted in fixed steps.
	var due func(name string) bool
	if tick, ok := s.signedAt(base); !ok {
		due = always
	} else if tick != s.schedule.tick {
		due = func(name string) bool { return schedule{tick}.lastDueTick(name) != s.schedule.lastDueTick(name) }
	}
	return s.sign(ctx, base, base, serial, changes, due)
}

func always(string) bool { return true }

// SignAll returns the changes that sign the unsigned zone base. Pass them to base.With with the zone's serial. former is an earlier
// signed version whose signatures are reused where they still match. It may be nil.
func (s *Signer) SignAll(ctx context.Context, base, former *zone.Zone) ([]zone.Change, error) {
	return s.sign(ctx, base, former, base.Serial(), nil, always)
}

// hasActiveKey reports whether former contains the active key. If so, its signatures with that key tag were made by that key.
func (s *Signer) hasActiveKey(former *zone.Zone) bool {
	for r := range former.Records(s.Origin()) {
		if r.Type == zone.TypeDNSKEY && bytes.Equal(r.Data, s.active.dnskey) {
			return true
		}
	}
	return false
}

// signedAt returns the tick at which a zone was last signed, and whether that was with the same keys in the same roles.
func (s *Signer) signedAt(base *zone.Zone) (tick int64, ok bool) {
	matchingKeys := 0
	for r := range base.Records(base.Origin()) {
		switch {
		case r.Type == zone.TypeDNSKEY:
			if !slices.ContainsFunc(s.keys, func(k *Key) bool { return bytes.Equal(k.dnskey, r.Data) }) {
				return 0, false
			}
			matchingKeys++
		case r.Type == zone.TypeRRSIG && typeCovered(r.Data) == zone.TypeSOA:
			if keyTagOf(r.Data) != s.active.tag {
				return 0, false
			}
			tick, ok = validityOf(r.Data).tick(), true
		}
	}
	return tick, ok && matchingKeys == len(s.keys)
}

package dnssec

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

const (
	// onlineStep is how long signatures keep the same validity period, so that they can be cached.
	onlineStep = time.Hour
	// onlineLifetime is their validity from the start of the step. It exceeds any TTL and any likely clock error of a resolver.
	onlineLifetime = 3 * 24 * time.Hour
)

// OnlineConfig of an Online.
type OnlineConfig struct {
	// CacheSize bounds the cached signatures, about 150 octets each. Zero means 32768.
	CacheSize int
	// Workers bounds the signatures that are made at a time; further answers wait. Zero means one per processor.
	Workers int
}

// Online signs the answers of [zone.Online] zones at query time. It is safe for concurrent use.
type Online struct {
	keys    atomic.Pointer[map[string]onlineKeys]
	cache   cache
	workers chan struct{}
}

// onlineKeys are the keys of one zone: all of them in order of tag, the one that signs, and their records.
type onlineKeys struct {
	all     []*Key
	active  *Key
	records []zone.Record
}

// NewOnline returns an Online without keys. It answers SERVFAIL for a zone until it has the zone's keys.
func NewOnline(cfg OnlineConfig) *Online {
	if cfg.CacheSize <= 0 {
		cfg.CacheSize = 32768
	}
	if cfg.Workers <= 0 {
		cfg.Workers = runtime.GOMAXPROCS(0)
	}
	o := &Online{cache: cache{size: max(cfg.CacheSize/2, 1)}, workers: make(chan struct{}, cfg.Workers)}
	o.keys.Store(&map[string]onlineKeys{})
	return o
}

// SetKeys atomically replaces the keys of all zones. If [New] would reject any zone's keys, it fails and changes nothing.
func (o *Online) SetKeys(keys []KeyState) error {
	byOrigin := map[string][]KeyState{}
	for _, k := range keys {
		if k.Key == nil {
			return fmt.Errorf("cannot sign online: a key is missing")
		}
		byOrigin[k.Key.origin] = append(byOrigin[k.Key.origin], k)
	}
	zones := make(map[string]onlineKeys, len(byOrigin))
	for origin, states := range byOrigin {
		all, active, err := checkKeys(states)
		if err != nil {
			return fmt.Errorf("cannot sign zone %s online: %w", origin, err)
		}
		zones[origin] = onlineKeys{all: all, active: active, records: keyRecords(states)}
	}
	o.keys.Store(&zones)
	return nil
}

// KeyRecords returns the DNSKEY, CDS and CDNSKEY records for a zone's keys. Add them to the origin of an online-signed zone, so
// that queries without DO find them. A [Signer] adds them itself.
func KeyRecords(origin string, keys []KeyState) []zone.Record {
	owner, err := zone.AppendName(nil, origin)
	if err != nil {
		return nil
	}
	origin = zone.TextName(owner)
	return keyRecords(slices.DeleteFunc(slices.Clone(keys), func(k KeyState) bool { return k.Key.origin != origin }))
}

// Answer answers a DO query for an online-signed zone, one for which [zone.Set.Answer] returns [zone.Sign]. The answer ends in an
// OPT record without options and fits the client's size limit, at most [zone.MaxUDP] octets over UDP. It is nil if ctx ended or the
// message is not a well-formed question.
func (o *Online) Answer(ctx context.Context, set *zone.Set, query []byte, tcp bool) []byte {
	var q zone.Query
	if zone.Parse(query, &q) != zone.Ask {
		return nil
	}
	if q.Type() == typeNXNAME {
		return invalidType(&q, query) // RFC 9824 section 3.4
	}
	b := newReply(&q, query, tcp)
	code, err := o.answer(ctx, set, b)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return zone.Failure(nil, query, zone.ServerFailure)
	}
	return b.finish(code)
}

// onlineValidity returns the validity period of signatures made now.
func onlineValidity(now time.Time) validity {
	at := now.Truncate(onlineStep)
	return validity{inception: uint32(at.Add(-Backdating).Unix()), expiration: uint32(at.Add(onlineLifetime).Unix())}
}

// sign returns the data of the set's RRSIG, from the cache if possible.
func (o *Online) sign(ctx context.Context, k *Key, owner []byte, set rrset, v validity) ([]byte, error) {
	data := k.appendPrefix(make([]byte, 0, rrsigSigner+len(k.owner)+PublicSize), owner, set, v)
	d := digestOf{sum: digest(data, owner, set), key: k}
	made, ok := o.cache.get(d)
	if !ok {
		select {
		case o.workers <- struct{}{}:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		var err error
		made, err = k.signDigest(d.sum)
		<-o.workers
		if err != nil {
			return nil, err
		}
		o.cache.put(d, made)
	}
	return append(data, made[:]...), nil
}

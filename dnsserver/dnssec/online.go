package dnssec

import (
	"context"
	"crypto/sha256"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

const (
	// onlineStep is how long signatures keep the same validity period, so that they can be cached.
	onlineStep = time.Hour
	// onlineLifetime is their validity from the start of the step. It exceeds any TTL and any likely clock error of a resolver.
	onlineLifetime = 3 * 24 * time.Hour
)

// OnlineConfig configures an [Online] signer. The zero value is valid.
type OnlineConfig struct {
	// CacheSize bounds the cached signatures, about 300 octets each. Zero means 32768.
	CacheSize int
	// Workers limits how many signatures are computed concurrently. Further answers wait. Zero means GOMAXPROCS.
	Workers int
}

// Online signs the answers of [zone.Online] zones at query time. It is safe for concurrent use.
type Online struct {
	keys    atomic.Pointer[map[string]onlineKeys]
	cache   *lru.Cache[cacheKey, []byte]
	workers chan struct{}
}

// cacheKey is the cache key of a signature.
type cacheKey struct {
	sum [sha256.Size]byte
	key *Key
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
	cache, _ := lru.New[cacheKey, []byte](cfg.CacheSize) // The size is positive.
	o := &Online{cache: cache, workers: make(chan struct{}, cfg.Workers)}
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
	origin = dns.CanonicalName(origin)
	return keyRecords(slices.DeleteFunc(slices.Clone(keys), func(k KeyState) bool { return k.Key.origin != origin }))
}

// Answer returns the signed response to a query for which [zone.Set.Answer] returned [zone.Sign], that is, a query with the DNSSEC OK
// (DO) bit for an online-signed zone. It can be used as the Online callback of a dnsserver.Config.
//
// The response ends in an OPT record without options. It fits the client's size limit, which over UDP is at most [zone.MaxUDP] octets.
// Answer returns nil if ctx has ended or the message is not a well-formed query.
func (o *Online) Answer(ctx context.Context, set *zone.Set, query []byte, tcp bool) []byte {
	var q zone.Query
	if zone.Parse(query, &q) != zone.Ask {
		return nil
	}
	r := &reply{Online: o, q: &q, valid: onlineValidity(time.Now())}
	msg, err := r.pack(ctx, set, tcp)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return zone.Failure(nil, query, zone.ServerFailure)
	}
	return msg
}

// onlineValidity returns the validity period of signatures made now.
func onlineValidity(now time.Time) validity {
	at := now.Truncate(onlineStep)
	return validity{inception: uint32(at.Add(-Backdating).Unix()), expiration: uint32(at.Add(onlineLifetime).Unix())}
}

// sign returns the data of the set's RRSIG, from the cache if possible.
func (o *Online) sign(ctx context.Context, k *Key, owner string, set rrset, v validity) ([]byte, error) {
	return k.sign(func(digest []byte) ([]byte, error) {
		d := cacheKey{sum: [sha256.Size]byte(digest), key: k}
		if made, ok := o.cache.Get(d); ok {
			return made, nil
		}
		select {
		case o.workers <- struct{}{}:
			defer func() { <-o.workers }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		made, err := k.signDigest(digest)
		if err == nil {
			o.cache.Add(d, made)
		}
		return made, err
	}, owner, set, v)
}

package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// coolDown is how long a choice is skipped after it ran out of capacity. term.retryRefusals can end that early.
	coolDown = 5 * time.Minute
	// offerAge and refusalAge are how long an offer and a failure to get one are cached.
	offerAge   = time.Minute
	refusalAge = 5 * time.Second
	// maxCooling limits the skipped choices. At the limit they are all tried again.
	maxCooling = 4096
)

// market caches the providers' offers for one leader term, and remembers where capacity is lacking. An offer lists choices, each an
// instance type in a zone, that meet a machine's requirements (a Wish). It is safe for concurrent use.
type market struct {
	mu     sync.Mutex
	offers map[offerKey]*cachedOffer
	// cooling contains the choices that are skipped because they recently had no capacity, by coolKey.
	cooling map[string]refusal
	// avoided holds until when a choice comes last because a machine was reclaimed there. It is keyed by coolKey.
	avoided map[string]time.Time
}

// offerKey identifies a cached offer. It includes the image, because one launch may need offers both for the pool's pinned image and
// for the newest image.
type offerKey struct{ pool, provider, image string }

// refusal records why a choice is unavailable, and until when it is skipped.
type refusal struct {
	until time.Time
	err   error
}

// cachedOffer is a pending or completed Resolve call.
type cachedOffer struct {
	// from identifies the provider object and its generation.
	from  string
	wish  *provisionrv1.Wish
	done  chan struct{}
	at    time.Time
	offer *provisionrv1.Offer
	err   error
}

func newMarket() *market {
	return &market{offers: map[offerKey]*cachedOffer{}, cooling: map[string]refusal{}, avoided: map[string]time.Time{}}
}

// offer returns a provider's offer. Equal requests for the same pool and provider share one call.
func (k *market) offer(
	ctx context.Context, p provider.Provider, s *state.Snapshot, from *provisionrv1.Provider, wish *provisionrv1.Wish,
) (*provisionrv1.Offer, error) {
	meta := from.GetMetadata()
	account := fmt.Sprintf("%s/%s/%d", meta.GetName(), meta.GetUid(), meta.GetGeneration())
	key := offerKey{wish.GetPool(), meta.GetName(), wish.GetImage().GetId()}
	k.mu.Lock()
	q := k.offers[key]
	if q == nil || q.from != account || !q.validFor(wish) {
		q = &cachedOffer{from: account, wish: wish, done: make(chan struct{})}
		k.offers[key] = q
		k.mu.Unlock()
		q.offer, q.err = resolve(ctx, p, s, meta.GetName(), wish)
		if q.err == nil && len(q.offer.GetChoices()) == 0 {
			q.err = provider.Errorf(provider.NoCapacity, "the provider offers nothing")
		}
		q.at = time.Now()
		close(q.done)
		return q.offer, q.err
	}
	k.mu.Unlock()
	select {
	case <-q.done:
		return q.offer, q.err
	case <-ctx.Done():
		return nil, provider.Errorf(provider.Unknown, "waiting for the provider's offer: %w", ctx.Err())
	}
}

// validFor reports whether the cached call can be reused: it has the same requirements, and is pending or has not expired.
func (q *cachedOffer) validFor(wish *provisionrv1.Wish) bool {
	if !proto.Equal(wish, q.wish) {
		return false
	}
	select {
	case <-q.done:
		if q.err != nil {
			return time.Since(q.at) < refusalAge
		}
		return time.Since(q.at) < offerAge
	default:
		return true
	}
}

// forget drops the offers for a pool.
func (k *market) forget(pool string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.offers, func(key offerKey, _ *cachedOffer) bool { return key.pool == pool })
}

// clearRefusals forgets what a provider has refused.
func (k *market) clearRefusals(providerName string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.cooling, func(key string, _ refusal) bool { return strings.HasPrefix(key, providerName+"/") })
	maps.DeleteFunc(k.offers, func(_ offerKey, q *cachedOffer) bool { return strings.HasPrefix(q.from, providerName+"/") })
}

// prune drops the offers of deleted pools, and what has expired.
func (k *market) prune(deleted func(pool string) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.offers, func(key offerKey, _ *cachedOffer) bool { return deleted(key.pool) })
	now := time.Now()
	maps.DeleteFunc(k.cooling, func(_ string, r refusal) bool { return !r.until.After(now) })
	maps.DeleteFunc(k.avoided, func(_ string, until time.Time) bool { return !until.After(now) })
}

// choose returns the first choice that is not cooling down. Otherwise the error names all choices, wraps the first refusal, and carries the
// time until the next retry.
func (k *market) choose(providerName string, choices []*provisionrv1.Choice) (*provisionrv1.Choice, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	var first error
	var soonest time.Time
	var names []string
	for _, c := range choices {
		r := k.cooling[coolKey(providerName, c)]
		if !r.until.After(now) {
			return c, nil
		}
		first, soonest = cmp.Or(first, r.err), times.Earliest(soonest, r.until)
		names = append(names, choiceName(c))
	}
	err := provider.Errorf(provider.KindOf(first), "none of %s is available: %w", strings.Join(names, ", "), first)
	err.After = soonest.Sub(now)
	return nil, err
}

// startCoolDown skips a refused choice for the duration of coolDown.
func (k *market) startCoolDown(providerName string, c *provisionrv1.Choice, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.cooling) >= maxCooling {
		clear(k.cooling)
	}
	k.cooling[coolKey(providerName, c)] = refusal{time.Now().Add(coolDown), err}
}

// coolKey identifies a capacity pool: a type in a zone, spot or on demand.
func coolKey(providerName string, c *provisionrv1.Choice) string {
	return fmt.Sprintf("%s/%s/%s/%v", providerName, c.GetType(), c.GetZone(), c.GetSpot())
}

// choiceName describes a choice in messages.
func choiceName(c *provisionrv1.Choice) string {
	name := cmp.Or(c.GetTypeName(), c.GetType(), "machines")
	if c.GetZone() != "" {
		name += " in " + c.GetZone()
	}
	if c.GetSpot() {
		name += " (spot)"
	}
	return name
}

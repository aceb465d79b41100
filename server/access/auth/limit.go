package auth

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// DefaultRateLimit is the number of requests per second that one credential may send to one server.
	DefaultRateLimit = 20000
	// anonymousRateLimit is the number of failed authentications and public calls per second from one address. Valid
	// credentials do not count against it, so nobody can lock out others who share an address.
	anonymousRateLimit = 100
	// burstSeconds is how many seconds' worth of requests may arrive at once.
	burstSeconds = 10
	// maxBuckets bounds the keys that a limiter tracks. Beyond it, a new key replaces an arbitrary one.
	maxBuckets = 16384
)

// limiter is a token bucket for each key.
type limiter struct {
	perSecond int

	mu      sync.Mutex
	buckets map[string]*rate.Limiter
}

func newLimiter(perSecond int) *limiter {
	return &limiter{perSecond: perSecond, buckets: map[string]*rate.Limiter{}}
}

// take counts one request, and returns an error of kind errs.Exhausted if it exceeds the limit.
func (l *limiter) take(key string, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	bucket := l.buckets[key]
	if bucket == nil {
		for other := range l.buckets {
			if len(l.buckets) < maxBuckets {
				break
			}
			delete(l.buckets, other)
		}
		bucket = rate.NewLimiter(rate.Limit(l.perSecond), burstSeconds*l.perSecond)
		l.buckets[key] = bucket
	}
	if bucket.AllowN(now, 1) {
		return nil
	}
	return errs.New(errs.Exhausted, "too many requests: the limit for %s is %d per second", key, l.perSecond).WithHint("retry in a second")
}

// LimitAnonymous counts a request without a valid credential against the limit of its address, or of its IPv6 /64.
func (d *Door) LimitAnonymous(remote string) error {
	from, _ := netip.ParseAddrPort(remote)
	address := from.Addr().Unmap()
	network, _ := address.Prefix(min(address.BitLen(), 64))
	return d.anonymous.take("unauthenticated requests from "+network.String(), d.config.Now())
}

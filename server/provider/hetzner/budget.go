package hetzner

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// callsPerHour is the cluster's share of a project's limit of 3,600 API calls an hour, which refills at one call a second (API
	// reference, "Rate Limiting"). Bursts may add a third, so that no hour exceeds the limit: 2,700 + 900 = 3,600.
	callsPerHour = 2700
	// listShare is the fraction of the budget that is reserved for List. The control loop uses at most a third; the rest is for finding
	// leftover resources and for users' audits.
	listShare = 0.4
)

// The limiter's classes: calls made by List, and all other calls. Each class has a second bucket without a burst, whose name ends in
// scarceSuffix and which is used while budget.scarce is set.
const listClass, workClass, scarceSuffix = "list", "work", " scarce"

// budget limits API calls to the cluster's share of the Hetzner project's hourly limit.
type budget struct {
	perHour int
	limiter *provider.Limiter
	// scarce is set while the project has less than a quarter of its calls left, because other tools or earlier leaders of the cluster
	// have used them.
	scarce atomic.Bool
}

func newBudget(callsPerSecond float64) *budget {
	b := &budget{perHour: callsPerHour}
	if callsPerSecond > 0 {
		b.perHour = int(min(max(callsPerSecond*3600, 1), callsPerHour))
	}
	classes := map[string]provider.Bucket{}
	for class, share := range map[string]float64{listClass: listShare, workClass: 1 - listShare} {
		calls := share * float64(b.perHour)
		classes[class] = provider.Bucket{Size: int(calls / 3), Rate: calls / 3600}
		classes[class+scarceSuffix] = provider.Bucket{Size: 1, Rate: calls / 3600}
	}
	// The overall bucket allows a burst, because the first plan must make about a dozen calls before it times out.
	b.limiter = provider.NewLimiter(provider.Bucket{Size: 20, Rate: callsPerSecond}, classes)
	return b
}

type listingKey struct{}

// forListing returns a context whose API calls are charged to List's share of the budget.
func forListing(ctx context.Context) context.Context {
	return context.WithValue(ctx, listingKey{}, true)
}

func (b *budget) class(r *http.Request) string {
	class := workClass
	if r.Context().Value(listingKey{}) != nil {
		class = listClass
	}
	if b.scarce.Load() {
		class += scarceSuffix
	}
	return class
}

// observe updates b.scarce from the rate limit headers of a response.
func (b *budget) observe(r hcloud.Ratelimit) {
	if r.Limit > 0 {
		b.scarce.Store(r.Remaining < r.Limit/4)
	}
}

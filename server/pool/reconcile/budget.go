package reconcile

import (
	"time"

	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
)

// These constants divide a provider's API rate limit, [provider.Capabilities.CallsPerHour], among its uses:
//
//   - Listing instances uses a third while machines start or stop, and a sixth otherwise.
//   - Updating firewall groups uses at most a tenth (see planner.firewallPace).
//   - Listing groups and checking for newer images use a few calls an hour.
//   - Looking up instance types takes one lookup a minute for each pool that launches machines.
//
// The rest is for launches and deletions. For example, with 2,700 calls an hour and pages of 50 instances:
//
//	machines   calls per list   interval while changing   interval otherwise
//	5          2                8 s                       16 s
//	200        5                20 s                      40 s
//	1,000      21               84 s                      168 s
const (
	// Listing may use 1/changingLists of the limit while machines change, and 1/steadyLists otherwise.
	changingLists, steadyLists = 3, 6
	// One concurrent launch is allowed for every callsPerLaunch calls an hour, and one other change for every callsPerChange. With more
	// concurrency, operations would queue in the provider's rate limiter until they time out, wasting the calls that they had made.
	callsPerLaunch, callsPerChange = 300, 600
	// budgetedAhead is how many machines may queue for each concurrent launch call at a rate-limited provider. It is lower than the
	// usual aheadPerCall, because a machine's boot deadline runs while it waits.
	budgetedAhead = 2
)

// withinRateLimit returns p slowed down to fit the provider's rate limit, if it has one. A list may take one call more than it has pages.
func (p pace) withinRateLimit(c provider.Capabilities, pages time.Duration, changing bool) pace {
	if c.CallsPerHour <= 0 {
		return p
	}
	cost := (pages + 1) * time.Hour / time.Duration(c.CallsPerHour)
	p.rest = max(p.rest, changingLists*cost)
	p.interval = max(p.interval, p.rest)
	if !changing {
		p.interval = max(p.interval, steadyLists*cost)
	}
	p.timeout += steadyLists * cost // Its pages may have to wait for the budget.
	return p
}

// rateLimitAllows reports whether the provider's rate limit allows one more concurrent action under bound, one of the account's semaphores.
func (a *providerAccount) rateLimitAllows(bound chan struct{}) bool {
	switch budget := a.listing.Capabilities.CallsPerHour; {
	case budget <= 0:
	case bound == a.launches:
		return len(bound) < max(1, budget/callsPerLaunch)
	case bound == a.changes:
		return len(bound) < max(1, budget/callsPerChange)
	}
	return true
}

// maxAhead returns how many machines may have a committed launch request that has not been sent to the provider yet. begin is the
// action that would commit the next request.
func (t *term) maxAhead(begin planner.Action) int {
	most := aheadPerCall * t.Concurrency
	if a := t.accounts[begin.Provider]; a != nil && a.listing.Capabilities.CallsPerHour > 0 {
		return min(most, budgetedAhead*max(1, a.listing.Capabilities.CallsPerHour/callsPerLaunch))
	}
	return most
}

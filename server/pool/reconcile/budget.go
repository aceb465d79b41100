package reconcile

import (
	"time"

	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
)

// How the loop spends [provider.Capabilities.CallsPerHour]. Lists take a third while machines change and a sixth at rest, and firewall
// groups a tenth at most (see planner.firewallPace). Lists of groups and looks for newer images take a few calls an hour, and offers one
// lookup a minute for each pool that launches. The rest is for launches and deletions. With 2,700 calls and pages of 50:
//
//	machines   calls a list   list every: changing   at rest
//	       5              2                    8 s      16 s
//	     200              5                   20 s      40 s
//	   1,000             21                   84 s     168 s
const (
	// changingLists and steadyLists are the calls of the budget for each call of a list.
	changingLists, steadyLists = 3, 6
	// callsPerLaunch and callsPerChange are the calls an hour that allow one more to be in flight. The provider's limiter makes them
	// wait for each other, and must not do so until they time out and have spent their calls in vain.
	callsPerLaunch, callsPerChange = 300, 600
	// budgetedAhead replaces aheadPerCall, because a machine's boot deadline runs while it waits.
	budgetedAhead = 2
)

// within slows a pace for lists of so many pages down to the provider's budget, if it has one. A list may take one more call than it has
// pages.
func (p pace) within(c provider.Capabilities, pages time.Duration, changing bool) pace {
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

// affords reports whether the provider's budget allows another action under one of the account's bounds.
func (a *account) affords(bound chan struct{}) bool {
	switch budget := a.listing.Capabilities.CallsPerHour; {
	case budget <= 0:
	case bound == a.launches:
		return len(bound) < max(1, budget/callsPerLaunch)
	case bound == a.changes:
		return len(bound) < max(1, budget/callsPerChange)
	}
	return true
}

// maxAhead returns how many machines of a Begin's provider may wait for their launch call.
func (t *term) maxAhead(begin planner.Action) int {
	most := aheadPerCall * t.Concurrency
	if a := t.accounts[begin.Provider]; a != nil && a.listing.Capabilities.CallsPerHour > 0 {
		return min(most, budgetedAhead*max(1, a.listing.Capabilities.CallsPerHour/callsPerLaunch))
	}
	return most
}

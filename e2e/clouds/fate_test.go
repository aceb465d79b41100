package clouds

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"time"
)

// fault is a failure that the test proxy (proxy_test.go) injects into an API call between Provisionr and a fake cloud.
type fault string

const (
	noFault fault = ""
	// cut closes the connection before the call takes effect, and lost closes it afterwards.
	cut  fault = "cut"
	lost fault = "lost"
	// unavailable responds with 503, and throttled with the vendor's rate-limit error. The After variants first let the call take
	// effect.
	unavailable      fault = "503"
	unavailableAfter fault = "503 after"
	throttled        fault = "throttled"
	throttledAfter   fault = "throttled after"
	// slow delays the call and its response, sometimes beyond the client's timeout.
	slow fault = "slow"
	// truncated cuts the answer off in its body.
	truncated fault = "truncated"
	// stale replays an earlier response to the same request.
	stale fault = "stale"
	// late deposes the calling leader, and delays the call so that another leader can act first.
	late fault = "late"
)

// kind classifies an API call.
type kind string

const (
	launchCall    kind = "launch"
	terminateCall kind = "end"
	listCall      kind = "list"
	changeCall    kind = "change"
	readCall      kind = "read"
)

// Limits on how long a call is delayed and how old a replayed response is. Together with the fake servers' own lag they must stay below
// Capabilities.SettleWindow (two minutes), within which a launch must take effect and become visible.
const (
	maxCallDelay   = 50 * time.Second
	maxResponseAge = 50 * time.Second
)

var commonFaults = []fault{cut, lost, unavailable, unavailableAfter, throttled, throttledAfter, slow, truncated}

// faultsOf returns the faults that can be injected into a kind of call. stale is repeated to make it more likely.
func faultsOf(k kind) []fault {
	switch k {
	case listCall:
		return append(commonFaults[:len(commonFaults):len(commonFaults)], stale, stale, stale, stale)
	case readCall:
		return commonFaults
	}
	return append(commonFaults[:len(commonFaults):len(commonFaults)], late)
}

// rates is the base probability of a fault for each kind of call.
var rates = map[kind]float64{launchCall: 0.35, terminateCall: 0.35, listCall: 0.2, changeCall: 0.15, readCall: 0.05}

// faultSchedule chooses the faults of calls and servers. A call's fault depends only on the seed, its action, and how often that action was
// called before.
type faultSchedule struct {
	seed uint64
	// rateFactor multiplies the rates.
	rateFactor float64
	// sureFault is always injected into one of the first three calls of sureKind.
	sureKind  kind
	sureFault fault

	mu     sync.Mutex
	counts map[string]int
	tally  map[string]int
}

// newFaultSchedule returns the schedule for a seed. Consecutive seeds are guaranteed to cover every fault of launch, terminate, list and change
// calls.
func newFaultSchedule(seed uint64) *faultSchedule {
	f := &faultSchedule{seed: seed, counts: map[string]int{}, tally: map[string]int{}}
	r := f.randFor("day", 0)
	f.rateFactor = []float64{0.4, 1, 1.5}[r.IntN(3)]
	kinds := []kind{launchCall, terminateCall, listCall, changeCall}
	f.sureKind = kinds[seed%4]
	all := faultsOf(f.sureKind)
	f.sureFault = all[seed/4%uint64(len(all))]
	return f
}

// randFor returns a deterministic random source for the nth occurrence of the named event.
func (f *faultSchedule) randFor(what string, n int) *rand.Rand {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%d/%s/%d", f.seed, what, n)
	return rand.New(rand.NewPCG(f.seed, h.Sum64()))
}

// next counts an occurrence of the named event, and returns its random source and its number.
func (f *faultSchedule) next(what string) (r *rand.Rand, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[what]++
	return f.randFor(what, f.counts[what]), f.counts[what]
}

// faultFor returns the fault for the next call, and a random source for its details.
func (f *faultSchedule) faultFor(k kind, action string) (fault, *rand.Rand) {
	r, _ := f.next(action)
	_, n := f.next("kind " + string(k))
	what := noFault
	all := faultsOf(k)
	if r.Float64() < min(0.6, rates[k]*f.rateFactor) {
		what = all[r.IntN(len(all))]
	}
	if k == f.sureKind && n == 1+int(f.seed/64%3) {
		what = f.sureFault
	}
	return what, r
}

// happened counts a fault that was done to a call.
func (f *faultSchedule) happened(k kind, what fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tally[string(k)+" "+string(what)]++
}

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)+1))
}

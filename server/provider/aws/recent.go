package aws

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// consistencyWindow is how long after a launch the reads of EC2 may not show an instance. AWS documents no upper bound
// ("Eventual consistency in the Amazon EC2 API": "a couple of seconds" up to minutes).
const consistencyWindow = 2 * time.Minute

// recentLimit bounds the number of remembered launches. At two launches a second, a few hundred fall within consistencyWindow.
const recentLimit = 10000

// recentLaunches remembers this process's recent launches, to compensate for stale reads. The zero value is ready for use.
type recentLaunches struct {
	mu   sync.Mutex
	byID map[string]launchRecord // by the instance's id
}

type launchRecord struct {
	provider.Instance
	at time.Time
}

// add remembers a launched instance, unless recentLimit is reached, and drops expired entries.
func (r *recentLaunches) add(i provider.Instance, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byID == nil {
		r.byID = map[string]launchRecord{}
	}
	maps.DeleteFunc(r.byID, func(_ string, l launchRecord) bool { return now.Sub(l.at) > consistencyWindow })
	if before, ok := r.byID[i.ProviderID]; ok {
		i, now = before.Instance, before.at // a repeated launch keeps the original time
	}
	if len(r.byID) < recentLimit {
		r.byID[i.ProviderID] = launchRecord{i, now}
	}
}

// forget removes an instance that is terminated or is about to be.
func (r *recentLaunches) forget(providerID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byID, providerID)
}

// unseen returns the remembered instances that are not in seen, sorted by id.
func (r *recentLaunches) unseen(seen map[string]bool, now time.Time) []provider.Instance {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []provider.Instance
	for id, l := range r.byID {
		if now.Sub(l.at) <= consistencyWindow && !seen[id] {
			all = append(all, l.Instance)
		}
	}
	slices.SortFunc(all, func(a, b provider.Instance) int { return cmp.Compare(a.ProviderID, b.ProviderID) })
	return all
}

// instanceIDs returns the IDs of a machine's remembered instances.
func (r *recentLaunches) instanceIDs(machineID string, now time.Time) (ids []string) {
	for _, i := range r.unseen(nil, now) {
		if i.MachineID == machineID {
			ids = append(ids, i.ProviderID)
		}
	}
	return ids
}

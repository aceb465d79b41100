package aws

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// consistencyWindow is how long after a launch the reads of EC2 may not show an instance. The documents name no bound
// ("Eventual consistency in the Amazon EC2 API": "a couple of seconds" up to minutes).
const consistencyWindow = 2 * time.Minute

// recentLimit bounds the remembered launches. At two launches a second, a window holds a few hundred.
const recentLimit = 10000

// recent remembers this process's recent launches, to compensate for stale reads. The zero value is ready for use.
type recent struct {
	mu   sync.Mutex
	made map[string]launched // by the instance's id
}

type launched struct {
	provider.Instance
	at time.Time
}

func (r *recent) launched(i provider.Instance, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.made == nil {
		r.made = map[string]launched{}
	}
	maps.DeleteFunc(r.made, func(_ string, l launched) bool { return now.Sub(l.at) > consistencyWindow })
	if before, ok := r.made[i.ProviderID]; ok {
		i, now = before.Instance, before.at // a repeated launch keeps the original time
	}
	if len(r.made) < recentLimit {
		r.made[i.ProviderID] = launched{i, now}
	}
}

// ended forgets an instance that is terminated or is about to be.
func (r *recent) ended(providerID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.made, providerID)
}

// unseen returns the remembered instances that are not in seen, sorted by id.
func (r *recent) unseen(seen map[string]bool, now time.Time) []provider.Instance {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []provider.Instance
	for id, l := range r.made {
		if now.Sub(l.at) <= consistencyWindow && !seen[id] {
			all = append(all, l.Instance)
		}
	}
	slices.SortFunc(all, func(a, b provider.Instance) int { return cmp.Compare(a.ProviderID, b.ProviderID) })
	return all
}

// of returns the remembered instances of a machine.
func (r *recent) of(machineID string, now time.Time) (ids []string) {
	for _, i := range r.unseen(nil, now) {
		if i.MachineID == machineID {
			ids = append(ids, i.ProviderID)
		}
	}
	return ids
}

package driver

import (
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Sweep caches the search for leftovers: resources, such as ports or disks, that remain after an interrupted launch or termination. It
// is for providers where searching in every List would take too many API calls. The zero value is ready for use.
type Sweep struct {
	mu      sync.Mutex
	expires time.Time
	found   []provider.Instance
	// running counts the searches in progress. forgotten lists the machines passed to Forget since the first of those searches began.
	running   int
	forgotten []string
}

// Leftovers returns the cached leftovers, calling search first if they have expired. search also returns how long its result may be
// cached. It runs without the mutex, so a slow search does not block other callers.
func (s *Sweep) Leftovers(search func() ([]provider.Instance, time.Duration, error)) ([]provider.Instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.expires) {
		return s.found, nil
	}
	s.running++
	s.mu.Unlock()
	found, ttl, err := search()
	s.mu.Lock()
	if err == nil {
		s.found = slices.DeleteFunc(found, func(i provider.Instance) bool { return slices.Contains(s.forgotten, i.MachineID) })
		s.expires = time.Now().Add(ttl)
	}
	if s.running--; s.running == 0 {
		s.forgotten = nil
	}
	return s.found, err
}

// Forget removes a machine whose leftovers have been deleted from the cache, and from the results of searches in progress.
func (s *Sweep) Forget(machineID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running > 0 {
		s.forgotten = append(s.forgotten, machineID)
	}
	s.found = slices.DeleteFunc(slices.Clone(s.found), func(i provider.Instance) bool { return i.MachineID == machineID })
}

// WithLeftovers appends to all the first leftover of each machine that has no instance in all. The leftovers appear as stopped
// instances.
func WithLeftovers(all, leftovers []provider.Instance) []provider.Instance {
	listed := make(map[string]bool, len(all))
	for _, i := range all {
		listed[i.MachineID] = true
	}
	for _, left := range leftovers {
		if left.MachineID != "" && !listed[left.MachineID] {
			listed[left.MachineID] = true
			left.State = provider.Stopped
			all = append(all, left)
		}
	}
	return all
}

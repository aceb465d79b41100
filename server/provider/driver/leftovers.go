package driver

import (
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Sweep remembers leftovers where looking for them in every list would cost too many calls. The zero value is ready.
type Sweep struct {
	mu    sync.Mutex
	next  time.Time
	found []provider.Instance
	// running counts the searches in progress. forgotten has the machines that were cleaned up since the first of them began.
	running   int
	forgotten []string
}

// Leftovers returns the last result of search, which says how long that is valid. A slow search blocks no other caller.
func (s *Sweep) Leftovers(search func() ([]provider.Instance, time.Duration, error)) ([]provider.Instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.next) {
		return s.found, nil
	}
	s.running++
	s.mu.Unlock()
	found, valid, err := search()
	s.mu.Lock()
	if err == nil {
		s.found = slices.DeleteFunc(found, func(i provider.Instance) bool { return slices.Contains(s.forgotten, i.MachineID) })
		s.next = time.Now().Add(valid)
	}
	if s.running--; s.running == 0 {
		s.forgotten = nil
	}
	return s.found, err
}

// Forget drops a machine whose leftovers have been deleted, also from a search in progress.
func (s *Sweep) Forget(machineID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running > 0 {
		s.forgotten = append(s.forgotten, machineID)
	}
	s.found = slices.DeleteFunc(slices.Clone(s.found), func(i provider.Instance) bool { return i.MachineID == machineID })
}

// WithLeftovers adds to a list, as a stopped instance, the first leftover of each machine that has no instance.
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

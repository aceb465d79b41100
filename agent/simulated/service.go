package simulated

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// asService wraps a simulated service so that, like a real one, it reports when a change would restart or stop it.
func asService(r *memoryResource) converge.Resource {
	want := r.listed(strings.TrimPrefix(r.name, "service/"))
	switch {
	case want == nil:
		return unlisted{r}
	case slices.Contains([]string{".timer", ".path"}, path.Ext(want.Name)): // They only start other units.
		return r
	}
	return &service{memoryResource: r, want: want}
}

// listed returns the pool's service of that name, or nil.
func (r *memoryResource) listed(name string) *agentv1.Service {
	for _, s := range r.state.Pool.GetServices() {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// service is a simulated service, which restarts when its unit or a file in its restartOn changes.
type service struct {
	*memoryResource
	want *agentv1.Service
	// foreseen is set in a preview in which such a file would change.
	foreseen bool
}

// inputs returns the hash of the service's current unit and restartOn files.
func (s *service) inputs() [sha256.Size]byte {
	all := fmt.Appendf(nil, "%q %q", s.want.GetContent(), s.want.GetOverride())
	for _, file := range s.want.RestartOn {
		content, _ := s.host.ReadFile(file) // An absent file is like an empty one.
		all = fmt.Appendf(all, " %q", content)
	}
	return sha256.Sum256(all)
}

func (s *service) status() (runs, outdated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	started, runs := s.running[s.want.Name]
	return runs, runs && (s.foreseen || started != s.inputs())
}

func (s *service) restartDiff() converge.Diff {
	return converge.Diff{Text: "simulated: " + s.want.Name + " is to restart"}
}

func (s *service) Check(ctx context.Context) (converge.Diff, error) {
	if _, outdated := s.status(); outdated {
		return s.restartDiff(), nil
	}
	return s.memoryResource.Check(ctx)
}

// Foresee predicts, for a preview, that a running service will restart if one of its restartOn files differs.
func (s *service) Foresee(differs func(resource string) bool) converge.Diff {
	runs, _ := s.status()
	if !runs || !slices.ContainsFunc(s.want.RestartOn, func(file string) bool { return differs("file/" + file) }) {
		return converge.Diff{}
	}
	s.foreseen = true
	return s.restartDiff()
}

// Interrupts describes the stop or restart that Apply would cause, or returns "". A rollout must permit such a change first.
func (s *service) Interrupts(context.Context) (string, error) {
	switch runs, outdated := s.status(); {
	case runs && !s.want.Running:
		return "stop " + s.want.Name + ": the manifest lists it as stopped (simulated)", nil
	case outdated:
		return "restart " + s.want.Name + ": its unit or files change (simulated)", nil
	}
	return "", nil
}

func (s *service) Apply(ctx context.Context) error {
	s.mu.Lock()
	s.foreseen = false
	if s.want.Running {
		s.running[s.want.Name] = s.inputs()
	} else {
		delete(s.running, s.want.Name)
	}
	s.mu.Unlock()
	return s.memoryResource.Apply(ctx)
}

// unlisted stops the services that the pool no longer lists.
type unlisted struct{ *memoryResource }

// Interrupts describes the stop of the first running service that the pool does not list, or returns "".
func (u unlisted) Interrupts(context.Context) (string, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(u.running)) {
		if u.listed(name) == nil {
			return "stop " + name + ": no longer listed (simulated)", nil
		}
	}
	return "", nil
}

func (u unlisted) Apply(ctx context.Context) error {
	u.mu.Lock()
	maps.DeleteFunc(u.running, func(name string, _ [sha256.Size]byte) bool { return u.listed(name) == nil })
	u.mu.Unlock()
	return u.memoryResource.Apply(ctx)
}

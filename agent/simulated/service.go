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
	"github.com/provisionr/provisionr/internal/machine/interruption"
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

func (s *service) Traits() converge.Traits {
	return converge.Traits{After: s.after, Foresee: s.foresee}
}

func (s *service) restart() converge.Change {
	return converge.Change{Diff: "simulated: " + s.want.Name + " is to restart", Interruptions: s.interruptions}
}

func (s *service) Check(ctx context.Context) (converge.Change, error) {
	if _, outdated := s.status(); outdated {
		return s.restart(), nil
	}
	change, err := s.memoryResource.Check(ctx)
	change.Interruptions = s.interruptions
	return change, err
}

// foresee predicts, for a preview, that a running service will restart if one of its restartOn files differs.
func (s *service) foresee(differs func(resource string) bool) converge.Change {
	runs, _ := s.status()
	if !runs || !slices.ContainsFunc(s.want.RestartOn, func(file string) bool { return differs("file/" + file) }) {
		return converge.Change{}
	}
	s.foreseen = true
	return s.restart()
}

// interruptions describes the stop or restart that Apply would cause, if any. A rollout must permit such a change first.
func (s *service) interruptions(context.Context) (interruption.List, error) {
	switch runs, outdated := s.status(); {
	case runs && !s.want.Running:
		return interruption.Stop([]string{s.want.Name}, "the manifest lists it as stopped (simulated)"), nil
	case outdated:
		return interruption.Restart([]string{s.want.Name}, "its unit or files change (simulated)"), nil
	}
	return nil, nil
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

func (u unlisted) Check(ctx context.Context) (converge.Change, error) {
	change, err := u.memoryResource.Check(ctx)
	change.Interruptions = u.interruptions
	return change, err
}

// interruptions describes the stop of the first running service that the pool does not list, if any.
func (u unlisted) interruptions(context.Context) (interruption.List, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(u.running)) {
		if u.listed(name) == nil {
			return interruption.Stop([]string{name}, "no longer listed (simulated)"), nil
		}
	}
	return nil, nil
}

func (u unlisted) Apply(ctx context.Context) error {
	u.mu.Lock()
	maps.DeleteFunc(u.running, func(name string, _ [sha256.Size]byte) bool { return u.listed(name) == nil })
	u.mu.Unlock()
	return u.memoryResource.Apply(ctx)
}

package resource

import (
	"context"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
)

// Kind is all that the agent knows about one kind of resource.
type Kind struct {
	// Name is what the names of its resources start with, up to the slash.
	Name string
	// Field is the field of the pool's component that has its settings, if any. A simulated resource changes when it does.
	Field protoreflect.Name
	// BeforeServices says that its resources are in place before a service is initialized or started.
	BeforeServices bool
	// New builds its resources for a valid state.
	New func(*desired.State, *host.Host) []converge.Resource
	// Adopt, if set, takes over what an earlier release of the agent made for a state.
	Adopt func(*desired.State, *host.Host) error
	// Validate, if set, refuses values that would escape from a path, a command line or a configuration file. It must accept all that
	// servers do: a refusal stops the whole state.
	Validate func(*desired.State, *desired.Validator)
	Proofs   []prove.Proof
	// Losses, if set, says who could no longer reach the machine if the state were enforced, one sentence each. It changes nothing.
	Losses func(context.Context, *desired.State, *host.Host) ([]string, error)
	// Lockouts, if set, returns those losses that leave somebody no way to log in.
	Lockouts func(context.Context, *desired.State, *host.Host) ([]string, error)
	// Leave is unset for a kind whose resources stay when the machine leaves its cluster.
	Leave Leave
}

// BeforeServices returns the names of the kinds that are in place before a command runs or a service starts.
func BeforeServices(kinds []Kind) (names []string) {
	for _, k := range kinds {
		if k.BeforeServices {
			names = append(names, k.Name)
		}
	}
	return names
}

// OnFiles returns the triggers for changes of files or directories.
func OnFiles(paths ...string) (triggers []converge.Trigger) {
	for _, path := range paths {
		triggers = append(triggers, converge.Trigger{Kind: converge.OnFile, Name: path})
	}
	return triggers
}

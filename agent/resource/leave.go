package resource

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
)

// Leave restores a machine's original settings for one kind of resource when the machine leaves its cluster. The desired state that it
// receives is empty except for the operating system. The returned note, if any, is a message for the operator.
//
// A Leave function needs no server, is idempotent, is safe to interrupt, and touches only settings that the agent changed.
type Leave func(context.Context, *desired.State, *host.Host) (note string, err error)

// Unlist returns a Leave function that converges a kind's resources to the empty desired state. It suits kinds that already restore the
// original settings when an entry is removed from the manifest.
func Unlist(resources func(*desired.State, *host.Host) []converge.Resource) Leave {
	return func(ctx context.Context, blank *desired.State, h *host.Host) (string, error) {
		for _, r := range resources(blank, h) {
			diff, err := r.Check(ctx)
			if err == nil && !diff.Empty() {
				err = r.Apply(ctx)
			}
			if err != nil {
				return "", err
			}
		}
		return "", nil
	}
}

package resource

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
)

// Leave gives a machine its own settings of one kind back. The state has only the machine's operating system. It needs no server, is
// safe to repeat and to kill, and touches nothing that the agent never changed. note says what a person should know or do, if anything.
type Leave func(context.Context, *desired.State, *host.Host) (note string, err error)

// Unlist is the Leave of a kind that restores what was there once a state no longer lists it.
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

package qemu

import (
	"context"
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
)

// shutdownPoll is how often Terminate looks whether a guest has powered off.
const shutdownPoll = 250 * time.Millisecond

// Terminate implements provider.Provider. A guest that uses a kept disk may first shut down.
func (p *Provider) Terminate(ctx context.Context, id, providerID string) error {
	if host.ValidID(id) && p.askToShutDown(ctx, id) {
		asked := time.Now()
		err := provider.Await(ctx, shutdownPoll, shutdownPoll, func() (bool, error) {
			at, err := p.stage(id)
			off := err == nil && at != started
			return off || time.Since(asked) >= p.grace, nil
		})
		if err != nil {
			return host.Unknown("cannot wait for machine "+id+" to shut down: %w", err)
		}
	}
	return p.Host.Terminate(ctx, id, providerID)
}

// askToShutDown presses the power button if the guest has ever written to a kept disk, as mounting does. If QEMU does not answer, there
// is nobody to ask.
func (p *Provider) askToShutDown(ctx context.Context, id string) bool {
	r, at, err := p.recorded(id)
	if err != nil || at != started {
		return false
	}
	asked, _ := queryQMP(ctx, p.Machines.Path(id), func(m *monitor) (bool, error) {
		written, err := m.writes()
		if !slices.ContainsFunc(r.Machine.Kept, func(number uint32) bool { return written[dataNode(number)] > 0 }) {
			return false, err
		}
		return true, m.execute("system_powerdown", nil)
	})
	return asked
}

package qemu

import (
	"context"
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/provider/driver"
	"github.com/provisionr/provisionr/server/provider/host"
)

// shutdownPoll is how often Terminate looks whether a guest has powered off.
const shutdownPoll = 250 * time.Millisecond

// Terminate implements provider.Provider. A guest that uses a kept disk may first shut down.
func (p *Provider) Terminate(ctx context.Context, id, providerID string) error {
	if host.ValidID(id) && p.usesKeptDisk(ctx, id) {
		err := driver.Guest{
			Machine: id, Poll: shutdownPoll, Grace: p.grace, Log: p.Log,
			Ask: func() error { return p.tell(ctx, id, "system_powerdown", nil) },
			Off: func() (bool, error) {
				at, err := p.stage(id)
				return at != started, err
			},
		}.ShutDown(ctx)
		if err != nil {
			return err
		}
	}
	return p.Host.Terminate(ctx, id, providerID)
}

// usesKeptDisk reports whether the guest has ever written to one, as mounting does. If QEMU does not answer, there is nobody to ask.
func (p *Provider) usesKeptDisk(ctx context.Context, id string) bool {
	r, at, err := p.recorded(id)
	if err != nil || at != started {
		return false
	}
	written, _ := queryQMP(ctx, p.Machines.Path(id), (*monitor).writes)
	return slices.ContainsFunc(r.Machine.Kept, func(number uint32) bool { return written[dataNode(number)] > 0 })
}

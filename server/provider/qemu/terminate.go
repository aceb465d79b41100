package qemu

import (
	"context"
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/provider/driver"
	"github.com/provisionr/provisionr/server/provider/host"
)

// shutdownPoll is how often Terminate checks whether a guest has powered off.
const shutdownPoll = 250 * time.Millisecond

// Terminate implements provider.Provider. A guest that uses a kept disk, which outlives it, first gets time to shut down cleanly.
func (p *Provider) Terminate(ctx context.Context, id, providerID string) error {
	if host.ValidID(id) && p.usesKeptDisk(ctx, id) {
		err := driver.Guest{
			Machine: id, Poll: shutdownPoll, Grace: p.grace, Log: p.Log,
			Ask: func() error { return p.sendCommand(ctx, id, "system_powerdown", nil) },
			Off: func() (bool, error) {
				stage, err := p.stage(id)
				return stage != started, err
			},
		}.ShutDown(ctx)
		if err != nil {
			return err
		}
	}
	return p.Host.Terminate(ctx, id, providerID)
}

// usesKeptDisk reports whether a running guest has written to a kept disk; even mounting the disk is a write. It returns false if QEMU
// does not respond, because a shutdown could not be requested either.
func (p *Provider) usesKeptDisk(ctx context.Context, id string) bool {
	r, stage, err := p.readRecord(id)
	if err != nil || stage != started {
		return false
	}
	written, _ := queryQMP(ctx, p.Machines.Path(id), (*monitor).writes)
	return slices.ContainsFunc(r.Machine.Kept, func(number uint32) bool { return written[dataNode(number)] > 0 })
}

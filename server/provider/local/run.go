package local

import (
	"context"

	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// Prepare returns the path of the default root file system, building it if needed. A build takes one to two minutes and reports to
// Archive.Progress. Concurrent calls share one build, even across processes.
func (p *Provider) Prepare(ctx context.Context) (string, error) {
	return p.Archive.Container(ctx, rootfs.Default())
}

// Run serves the networks until ctx ends, and starts machines again that were running: this restores everything after the host has
// booted.
func (p *Provider) Run(ctx context.Context) error {
	return p.Serve(ctx, p.Prepare, func() { p.Machines.Revive(ctx, p.Log, p.abandoned, p.revive) })
}

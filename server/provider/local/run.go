package local

import (
	"context"
	"path/filepath"
	"sync"

	"github.com/provisionr/provisionr/server/provider/host/rootfs"
)

// Prepare returns the path of the default root file system, building it if needed. A build takes one to two minutes and reports to
// Archive.Progress. Concurrent calls share one build, even across processes.
func (p *Provider) Prepare(ctx context.Context) (string, error) {
	return p.rootfs(ctx, rootfs.Default())
}

// rootfs is Prepare for a release.
func (p *Provider) rootfs(ctx context.Context, release rootfs.Release) (string, error) {
	return p.archive.Build(ctx, filepath.Join(p.config.Archive.CacheDir, "rootfs"), rootfs.Container(release))
}

// Run serves the package proxy and NTP on every network's gateway until ctx ends. Networks that it finds in DataDir are recreated
// first, and machines that were running are started again: this restores everything after the host has booted. A service that
// cannot listen is tried again every ten seconds. Run also builds the root file system when there is none, because a Launch may
// have less time than that takes.
func (p *Provider) Run(ctx context.Context) error {
	proxy, err := p.archive.Proxy()
	if err != nil {
		return err
	}
	var beside sync.WaitGroup
	defer beside.Wait()
	beside.Go(func() {
		if _, err := p.Prepare(ctx); err != nil && ctx.Err() == nil {
			p.log.ErrorContext(ctx, "cannot build root file system", "error", err)
		}
	})
	beside.Go(func() { p.machines.Revive(ctx, p.log, p.abandoned, p.revive) })
	p.networks.Serve(ctx, proxy)
	return nil
}

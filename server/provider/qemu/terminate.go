package qemu

import (
	"context"
	"os"
	"path/filepath"
)

// Terminate implements provider.Provider: it kills the machine at once and removes everything that was made for it.
func (p *Provider) Terminate(ctx context.Context, machineID, _ string) error {
	return p.machines.Terminate(ctx, machineID, p.destroy)
}

func (p *Provider) destroy(ctx context.Context, id string) error {
	return p.machines.Destroy(ctx, p.scope, id, p.linkName(id))
}

// Cleanup removes the provider's machines, links, rules, cgroups and DataDir, and restores the host's sysctls. Cached images and
// kept disks remain. It is idempotent. No server may be running.
func (p *Provider) Cleanup(ctx context.Context) error {
	_ = os.Remove(filepath.Join(p.config.DataDir, keptDir)) // fails unless it is empty
	return p.machines.Cleanup(ctx, p.scope, p.networks, p.destroy)
}

package local

import "context"

// Terminate implements provider.Provider: it kills the machine at once and removes everything that was made for it.
func (p *Provider) Terminate(ctx context.Context, machineID, _ string) error {
	return p.machines.Terminate(ctx, machineID, p.destroy)
}

func (p *Provider) destroy(ctx context.Context, id string) error {
	return p.machines.Destroy(ctx, p.scope, id, p.linkName(id))
}

// Cleanup removes the provider's machines, links, rules, cgroups and DataDir, and restores the host's sysctls. It is idempotent. No
// server may be running.
func (p *Provider) Cleanup(ctx context.Context) error {
	return p.machines.Cleanup(ctx, p.scope, p.networks, p.destroy)
}

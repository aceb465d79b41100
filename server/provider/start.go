package provider

import "context"

// Starter is implemented by providers that can start a stopped machine. An RPC client for a provider in another process always has the
// method, even if the remote provider lacks it, so check [Capabilities.Start] before calling it.
type Starter interface {
	// Start switches a stopped machine on, or resumes a suspended one, with the disks and private addresses that it had. It may return
	// before the machine runs. It is safe to repeat: for a machine that is running or starting, it does nothing and succeeds.
	//
	// It returns NotFound for an absent machine, even if leftovers such as a disk are listed. After any other error the machine and its
	// disks still exist, and a later call may succeed: the machine may still be shutting down, or the cloud may have no room for it.
	Start(ctx context.Context, machineID, providerID string) error
}

// Start starts a stopped machine. It returns Invalid if p is not a Starter.
func Start(ctx context.Context, p Provider, machineID, providerID string) error {
	if starter, ok := p.(Starter); ok {
		return starter.Start(ctx, machineID, providerID)
	}
	return Errorf(Invalid, "cannot start machine %s: its provider has no call for that; switch it on with the provider's own tools", machineID)
}

package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/cgroup"
	"github.com/provisionr/provisionr/server/provider/host/network"
)

// killTimeout bounds the wait for killed processes; only one that is stuck in the kernel takes longer.
const killTimeout = 20 * time.Second

// Terminate implements provider.Provider: it marks the machine as terminated and destroys it under its lock.
func (h *Host) Terminate(ctx context.Context, id, _ string) error {
	if !host.ValidID(id) {
		return nil // there cannot be such a machine
	}
	lock, err := h.Machines.Lock(ctx, id)
	if err != nil {
		return host.Unknown("cannot terminate machine "+id+": %w", err)
	}
	if err := errors.Join(h.Machines.MarkTerminated(id), h.Destroy(ctx, id)); err != nil {
		lock.Release()
		return provider.Errorf(provider.Unknown, "cannot terminate machine %s: %w", id, err)
	}
	return host.Unknown("cannot terminate machine "+id+": %w", lock.Remove())
}

// Destroy kills a machine's processes and removes its cgroup, link and directory. The directory is removed last, so that the
// machine stays listed until then. The caller holds the lock.
func (h *Host) Destroy(ctx context.Context, id string) error {
	group, err := cgroup.Of(h.Scope, id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	if err := group.Destroy(ctx); err != nil {
		return err
	}
	if err := network.RemoveLink(h.linkName(id)); err != nil {
		return err
	}
	return h.Machines.Remove(id)
}

// Cleanup removes the provider's machines, links, rules, cgroups and DataDir, and restores the host's sysctls. No server may be
// running. It continues after errors and returns all of them; a later call removes the rest.
func (h *Host) Cleanup(ctx context.Context) error {
	parentGroup, err := cgroup.Of(h.Scope, "")
	if err != nil {
		return err
	}
	// A machine may have only a cgroup or only a directory left.
	ids, err := h.Machines.RemainingIDs(parentGroup.Dir)
	if err != nil {
		return provider.Errorf(provider.Unknown, "cannot clean up: %w", err)
	}
	var failed error
	for _, id := range ids {
		failed = errors.Join(failed, h.Terminate(ctx, id, ""))
	}
	failed = errors.Join(failed, parentGroup.Destroy(ctx), h.Networks.Remove(ctx))
	if failed != nil {
		return fmt.Errorf("cannot clean up: %w", failed)
	}
	failed = h.Machines.Close()
	// This fails if the directory holds other files.
	_ = os.Remove(h.Machines.dir)
	return failed
}

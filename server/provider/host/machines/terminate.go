package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/cgroup"
	"github.com/provisionr/provisionr/server/provider/host/network"
)

// killTimeout bounds the wait for killed processes; only one that is stuck in the kernel takes longer.
const killTimeout = 20 * time.Second

// Terminate marks a machine as terminated and calls destroy under its lock. It returns provider errors, and succeeds for an absent
// machine.
func (s *Store) Terminate(ctx context.Context, id string, destroy func(ctx context.Context, id string) error) error {
	if !host.ValidID(id) {
		return nil // there cannot be such a machine
	}
	lock, err := s.Lock(ctx, id)
	if err != nil {
		return host.Unknown("cannot terminate machine "+id+": %w", err)
	}
	if err := errors.Join(s.Bury(id), destroy(ctx, id)); err != nil {
		lock.Release()
		return provider.Errorf(provider.Unknown, "cannot terminate machine %s: %w", id, err)
	}
	if err := lock.Remove(); err != nil {
		return provider.Errorf(provider.Unknown, "cannot terminate machine %s: %w", id, err)
	}
	return nil
}

// Destroy kills a machine's processes and removes its cgroup, link and directory. The directory is removed last, so that the
// machine stays listed until then. The caller holds the lock.
func (s *Store) Destroy(ctx context.Context, scope, id, link string) error {
	group, err := cgroup.Of(scope, id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()
	if err := group.Destroy(ctx); err != nil {
		return err
	}
	if err := network.RemoveLink(link); err != nil {
		return err
	}
	return s.Remove(id)
}

// Cleanup removes all machines, the scope's cgroups, the networks and the store's directories. It continues after errors and
// returns all of them; a later call removes the rest.
func (s *Store) Cleanup(ctx context.Context, scope string, networks *network.Manager, destroy func(ctx context.Context, id string) error) error {
	all, err := cgroup.Of(scope, "")
	if err != nil {
		return err
	}
	// A machine may have only a cgroup or only a directory left.
	ids, err := s.Left(all.Dir)
	if err != nil {
		return provider.Errorf(provider.Unknown, "cannot clean up: %w", err)
	}
	var failed error
	for _, id := range ids {
		failed = errors.Join(failed, s.Terminate(ctx, id, destroy))
	}
	failed = errors.Join(failed, all.Destroy(ctx), networks.Remove(ctx))
	if failed != nil {
		return fmt.Errorf("cannot clean up: %w", failed)
	}
	failed = s.Close()
	// This fails if the directory holds other files.
	_ = os.Remove(filepath.Clean(s.dir))
	return failed
}

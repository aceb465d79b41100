package machines

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
)

// reviveInterval is how often Revive looks for abandoned machines.
const reviveInterval = 5 * time.Second

// Revive restarts abandoned machines with their disks until ctx ends, for example after a host reboot. It calls start under the
// machine's lock and retries until that succeeds.
func (s *Store) Revive(ctx context.Context, log *slog.Logger, abandoned func(id string) bool, start func(context.Context, *provisionrv1.LaunchRequest) error) {
	logged := map[string]string{}
	for {
		ids, err := s.IDs()
		if err != nil {
			log.WarnContext(ctx, "cannot list the machines that should be running", "error", err)
		}
		for _, id := range ids {
			if !abandoned(id) {
				continue
			}
			err := s.start(ctx, id, abandoned, start)
			switch _, missing := s.Request(id); {
			case ctx.Err() != nil:
			case errors.Is(missing, fs.ErrNotExist): // It only looked abandoned while it was being deleted.
			case err == nil:
				log.InfoContext(ctx, "machine started again", "machine", id)
			case logged[id] != err.Error():
				logged[id] = err.Error()
				log.WarnContext(ctx, "cannot start machine again yet", "machine", id, "error", err)
			}
		}
		if provider.Sleep(ctx, reviveInterval) != nil {
			return
		}
	}
}

// Restart calls reset under the lock of a machine that exists and is not terminated. It returns provider errors.
func (s *Store) Restart(ctx context.Context, id string, reset func(context.Context, *provisionrv1.LaunchRequest) error) error {
	return host.Unknown("cannot restart machine "+id+": %w", s.withMachine(ctx, id, reset))
}

// Start is like Restart, for a function that boots the machine unless it runs.
func (s *Store) Start(ctx context.Context, id string, boot func(context.Context, *provisionrv1.LaunchRequest) error) error {
	return host.Unknown("cannot start machine "+id+": %w", s.withMachine(ctx, id, boot))
}

// withMachine calls f under a machine's lock. It returns NotFound if the machine is absent or partly removed.
func (s *Store) withMachine(ctx context.Context, id string, f func(context.Context, *provisionrv1.LaunchRequest) error) error {
	absent := provider.Errorf(provider.NotFound, "there is no machine %q", id)
	if !host.ValidID(id) {
		return absent
	}
	// Taking the lock of an absent machine would leave its file behind.
	if request, err := s.Request(id); errors.Is(err, fs.ErrNotExist) || err == nil && request == nil {
		return absent
	}
	return s.start(ctx, id, func(string) bool { return true }, f)
}

// start calls start under a machine's lock, if it is still due then.
func (s *Store) start(ctx context.Context, id string, due func(id string) bool, start func(context.Context, *provisionrv1.LaunchRequest) error) error {
	lock, err := s.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer lock.Release()
	request, err := s.Request(id)
	if err != nil || request == nil || !due(id) {
		return err
	}
	if err := s.CheckBuried(id); err != nil {
		return err
	}
	return start(ctx, request)
}

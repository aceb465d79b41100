package machines

import (
	"context"
	"errors"
	"io/fs"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
)

// Restart calls reset under the lock of a machine that exists and is not terminated. It returns provider errors.
func (s *Store) Restart(ctx context.Context, id string, reset func(context.Context, *provisionrv1.LaunchRequest) error) error {
	absent := provider.Errorf(provider.NotFound, "there is no machine %q", id)
	if !host.ValidID(id) {
		return absent
	}
	// Taking the lock of an absent machine would leave its file behind.
	if _, err := s.Request(id); errors.Is(err, fs.ErrNotExist) {
		return absent
	}
	if err := s.start(ctx, id, func(string) bool { return true }, reset); err != nil {
		return host.Unknown("cannot restart machine "+id+": %w", err)
	}
	return nil
}

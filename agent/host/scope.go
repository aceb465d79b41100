package host

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

// Enter moves this process into a new scope, which lasts while it has processes. Stopping the scope sends them SIGTERM, and SIGKILL
// after grace. On a machine without systemd it does nothing.
func (s *Systemd) Enter(ctx context.Context, scope string, grace time.Duration) error {
	if !s.exists("/run/systemd/system") {
		return nil
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, busTimeout)
	defer cancel()
	properties := []dbus.Property{
		{Name: "OOMPolicy", Value: godbus.MakeVariant("continue")},
		{Name: "CollectMode", Value: godbus.MakeVariant("inactive-or-failed")},
		{Name: "TimeoutStopUSec", Value: godbus.MakeVariant(uint64(grace.Microseconds()))},
		dbus.PropPids(uint32(os.Getpid())),
	}
	done := make(chan string, 1)
	if _, err = conn.StartTransientUnitContext(ctx, scope, "fail", properties, done); err != nil {
		// Before systemd 253, scopes have no OOMPolicy.
		_, err = conn.StartTransientUnitContext(ctx, scope, "fail", properties[1:], done)
	}
	if err != nil {
		return fmt.Errorf("cannot start %s: %w", scope, err)
	}
	select {
	case result := <-done:
		if result != "done" {
			return fmt.Errorf("cannot start %s: %s", scope, result)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("cannot start %s: %w", scope, ctx.Err())
	}
}

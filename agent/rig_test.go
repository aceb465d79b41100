package agent_test

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// unitRecorder is a fake systemd that sends the names of started and restarted units to channels.
type unitRecorder struct {
	host.Units
	started, restarted chan string
	restarts           int
}

func (r *unitRecorder) Start(_ context.Context, name string) error {
	r.started <- name
	return nil
}

// Restart blocks until ctx ends the first time it is called, as it does when the agent restarts its own unit.
func (r *unitRecorder) Restart(ctx context.Context, name string) error {
	r.restarted <- name
	if r.restarts++; r.restarts > 1 {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

// noopTimers never fire.
type noopTimers struct{}

func (noopTimers) Arm(context.Context, string, time.Duration, []string) error { return nil }
func (noopTimers) Disarm(context.Context, string) error                       { return nil }

package service

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
)

// Down reports whether the unit, or a unit that it wraps, should be running but is not.
func (s *service) Down(ctx context.Context) bool { return s.firstDown(ctx) != "" }

// firstDown returns the name of the unit if it is down, or else of the first unit that it wraps that is down, or "".
func (s *service) firstDown(ctx context.Context) string {
	u, err := s.host.Units.Unit(ctx, s.want.Name)
	if err != nil || !vitals.Followed(s.want) {
		return ""
	}
	if up, err := s.up(u); err == nil && !up {
		return s.want.Name
	}
	if down, err := s.vitals.Down(ctx, s.want.Name); err == nil && len(down) > 0 {
		return down[0]
	}
	return ""
}

// Crashed reports whether the unit is down although nobody has stopped it since the given time. systemd's state does not distinguish a
// stopped unit from one whose program exited, so Crashed looks for a stop job in the journal. systemd's automatic restarts log no such
// job.
func (s *service) Crashed(ctx context.Context, since time.Time) bool {
	unit := s.firstDown(ctx)
	if unit == "" {
		return false
	}
	if d, err := s.host.Units.Inspect(ctx, unit); err == nil {
		unit = cmp.Or(d.ID, unit)
	}
	args := []string{"--boot", "--quiet", "--lines", "1", "--output", "cat", "_PID=1", "UNIT=" + unit, "JOB_TYPE=stop"}
	if !since.IsZero() {
		args = append(args, "--since", fmt.Sprintf("@%d.%06d", since.Unix(), since.Nanosecond()/1000))
	}
	r, err := s.host.Commands.Run(ctx, host.Command{Path: "journalctl", Args: args, Timeout: 5 * time.Second})
	return err != nil || r.Exit != 0 || len(bytes.TrimSpace(r.Stdout)) == 0
}

// opponent describes the program that keeps stopping the unit after the agent starts it, for the report to the operator. The description is
// vague because systemd does not record who requested a stop.
func (s *service) opponent(ctx context.Context) string {
	if unit := s.firstDown(ctx); unit != "" {
		return "something that stops " + unit
	}
	return ""
}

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

// Down implements converge.Service.
func (s *service) Down(ctx context.Context) bool { return s.firstDown(ctx) != "" }

// firstDown returns the unit itself or a part of it that is known to need a start, or "".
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

// Crashed implements converge.Service. A unit that was stopped looks like one whose program has ended, so the journal decides: systemd
// logs every job, and its own restarts are not of type stop.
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

// Opponent implements converge.Opposed. It can only describe the cause vaguely, because systemd does not record who requested a stop.
func (s *service) Opponent(ctx context.Context) string {
	if unit := s.firstDown(ctx); unit != "" {
		return "something that stops " + unit
	}
	return ""
}

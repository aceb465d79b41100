package service

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// Down implements converge.Service.
func (s *service) Down(ctx context.Context) bool {
	u, err := s.host.Units.Unit(ctx, s.want.Name)
	if err != nil || !s.want.Running || host.IsTemplate(s.want.Name) {
		return false
	}
	up, err := s.up(u)
	return err == nil && !up
}

// Crashed implements converge.Service. A unit that was stopped looks like one whose program has ended, so the journal decides: systemd
// logs every job, and its own restarts are not of type stop.
func (s *service) Crashed(ctx context.Context, since time.Time) bool {
	if !s.Down(ctx) {
		return false
	}
	args := []string{"--boot", "--quiet", "--lines", "1", "--output", "cat", "_PID=1", "UNIT=" + s.want.Name, "JOB_TYPE=stop"}
	if !since.IsZero() {
		args = append(args, "--since", fmt.Sprintf("@%d.%06d", since.Unix(), since.Nanosecond()/1000))
	}
	r, err := s.host.Commands.Run(ctx, host.Command{Path: "journalctl", Args: args, Timeout: 5 * time.Second})
	return err != nil || r.Exit != 0 || len(bytes.TrimSpace(r.Stdout)) == 0
}

// Opponent implements converge.Opposed. systemd does not record who asked for a job.
func (s *service) Opponent(ctx context.Context) string {
	if s.Down(ctx) {
		return "something that stops " + s.want.Name
	}
	return ""
}

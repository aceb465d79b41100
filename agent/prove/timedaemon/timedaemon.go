// Package timedaemon asks a machine's time daemon which source it follows. It knows chrony, systemd-timesyncd and ntpd, and it starts
// and changes none of them.
package timedaemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// ErrNone means that none of the known daemons runs.
var ErrNone = errors.New("none of chrony, systemd-timesyncd and ntpd is running")

// Source is where a daemon gets the time. It has an address, an offset or both.
type Source struct {
	// Name is the name in the daemon's configuration if the daemon tells it, and otherwise the address.
	Name string
	// Address is empty for a reference clock, such as a hypervisor's.
	Address string
	// Offset is the daemon's estimate of how far the source is ahead of the machine. HasOffset says that it has a recent one.
	Offset    time.Duration
	HasOffset bool
}

// Follows returns the time source of the running daemon. If the daemon has no usable source, the error lists the sources that it
// queries.
func Follows(ctx context.Context, h *host.Host) (Source, error) {
	for _, daemon := range []struct {
		unit   string
		source func(context.Context, *host.Host) (Source, error)
	}{
		{"chrony.service", chronySource}, {"chronyd.service", chronySource},
		{"systemd-timesyncd.service", timesyncdSource},
		{"ntpsec.service", ntpdSource}, {"ntp.service", ntpdSource}, {"ntpd.service", ntpdSource},
	} {
		unit, err := h.Units.Unit(ctx, daemon.unit)
		if err != nil {
			return Source{}, fmt.Errorf("cannot find the time daemon: %w", err)
		}
		if unit.Runs() {
			return daemon.source(ctx, h)
		}
	}
	return Source{}, ErrNone
}

// noSource returns the error for a daemon that follows none of the sources that it asks.
func noSource(daemon string, asked []string) error {
	if len(asked) == 0 {
		return fmt.Errorf("%s has no time source", daemon)
	}
	slices.Sort(asked)
	return fmt.Errorf("%s gets no usable time from %s", daemon, strings.Join(slices.Compact(asked), ", "))
}

// outputLines runs a program and returns the lines that it prints.
func outputLines(ctx context.Context, h *host.Host, program string, args ...string) ([]string, error) {
	result, err := h.Commands.Run(ctx, host.Command{Path: program, Args: args})
	if err != nil {
		return nil, fmt.Errorf("cannot ask the time daemon: %w", err)
	}
	if result.Exit != 0 {
		reason, _, _ := strings.Cut(cmp.Or(string(result.Stderr), string(result.Stdout)), "\n")
		return nil, fmt.Errorf("cannot ask the time daemon: %s exits with status %d: %s", program, result.Exit, reason)
	}
	return strings.Split(string(result.Stdout), "\n"), nil
}

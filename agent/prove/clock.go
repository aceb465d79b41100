package prove

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove/timedaemon"
)

const (
	// defaultOffset is the tolerated clock offset if the pool sets none.
	defaultOffset = 100 * time.Millisecond
	// daemonTimeout limits the queries to the time daemon. They start a program, which takes seconds on a busy machine.
	daemonTimeout = 5 * time.Second
)

// Clock verifies that the machine's clock is within the pool's tolerance of its time source. The result is proven, failed, or
// unprovable if no time source gave a usable measurement. Clock sets its own timeouts, so a [Proof] that calls it should set Patient,
// which exempts it from the common timeout.
func (p *Prover) Clock(ctx context.Context, s *desired.State) Verdict {
	c := clockProof{Prover: p, servers: s.Machine.GetNtpServers(), pools: s.Machine.GetNtpPools()}
	if c.tolerance = s.Pool.GetMaxClockOffset().AsDuration(); c.tolerance <= 0 {
		c.tolerance = defaultOffset
	}
	note := ""
	if may, err := p.Host.MaySetClock(); err == nil && !may {
		c.hostsClock, note = true, "; observed only: this machine may not set its clock"
	}
	within := "within " + c.tolerance.String() + " of "
	expected := within + "its time source"
	r, ok := c.read(ctx)
	switch {
	case !ok:
		return Unprovable(expected, strings.Join(c.problems, "; ")+note, c.remedy)
	case r.within(c.tolerance):
		return Proven(expected, within+r.source+note)
	}
	side := "behind"
	if r.offset < 0 {
		side = "ahead of"
	}
	remedy := "see `chronyc sources` and `chronyc tracking` on the machine, or `timedatectl timesync-status` if it has no chrony"
	if c.hostsClock {
		remedy = "set the clock of the machine's host, or see whether the time server is right"
	}
	return Failed(expected, fmt.Sprintf("about %s %s %s", bucket(r.offset.Abs()), side, r.source)+note, remedy)
}

// clockProof is one attempt to compare the clock with its source.
type clockProof struct {
	*Prover
	servers, pools []string
	tolerance      time.Duration
	// hostsClock is set in a container, which shares its host's clock.
	hostsClock bool

	// problems describe the queries that failed, and remedy says what to do about them.
	problems []string
	remedy   string
}

// read returns a conclusive measurement of the clock's offset, or false. It queries the configured servers, and then the source that
// the time daemon follows.
func (c *clockProof) read(ctx context.Context) (reading, bool) {
	c.remedy = "let the machine reach its time servers on UDP port 123, or name others in the pool's ntp.servers or the Network's ntpServers"
	if r, ok := c.queryServers(ctx, c.servers...); ok {
		return r, true
	}
	limited, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	source, err := timedaemon.Follows(limited, c.Host)
	switch {
	case len(c.servers) > 0 && len(c.pools) == 0:
		// Accept only a configured server. Otherwise a change to servers that never answer would be proven, and roll out to the whole
		// pool.
		named := slices.Contains(c.servers, source.Name) || slices.Contains(c.servers, source.Address)
		return reading{source: source.Name, offset: source.Offset}, named && source.HasOffset
	case errors.Is(err, timedaemon.ErrNone) && c.hostsClock && len(c.pools) > 0:
		// A container needs no daemon, and systemd-timesyncd does not start in one.
		return c.queryServers(ctx, c.pools...)
	case err != nil:
		if errors.Is(err, timedaemon.ErrNone) {
			c.remedy = "install and start chrony (`journalctl -u chrony -u chronyd` says why it stopped), or name a server in the pool's ntp.servers"
		}
		c.problems = append(c.problems, err.Error())
		return reading{}, false
	}
	// A measurement comes before the daemon's estimate, because the daemon may take many minutes to notice that the clock was set.
	if source.Address != "" {
		if r, ok := c.queryServers(ctx, source.Address); ok {
			r.source = source.Name
			return r, true
		}
	}
	return reading{source: source.Name, offset: source.Offset}, source.HasOffset
}

// queryServers returns the first conclusive reading from the servers. If none has a current one, it falls back to an earlier reading.
func (c *clockProof) queryServers(ctx context.Context, servers ...string) (reading, bool) {
	asked := c.timeServers.ask(ctx, c.Time, servers, c.tolerance)
	for _, server := range asked {
		if server.problem == "" {
			return server.last, true
		}
	}
	for _, server := range asked {
		if r, ok := server.extrapolate(c.tolerance); ok {
			return r, true
		}
		c.problems = append(c.problems, server.problem)
	}
	return reading{}, false
}

// bucket rounds a duration to 1, 2 or 5 times a power of ten, so that a proof's text does not change with every sample.
func bucket(d time.Duration) time.Duration {
	step := time.Millisecond
	for {
		for _, c := range []time.Duration{step, 2 * step, 5 * step} {
			// The boundary is near the geometric mean of two buckets.
			if float64(d) < float64(c)*1.5 {
				return c
			}
		}
		step *= 10
	}
}

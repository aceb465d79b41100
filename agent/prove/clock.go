package prove

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/machine/ntp"
)

const (
	// defaultOffset is the tolerated clock offset if the pool sets none.
	defaultOffset = 100 * time.Millisecond
	// maxTimeServers bounds the servers that are queried. The best of timeTries samples is used.
	maxTimeServers = 4
	timeTries      = 3
)

// Clock compares the machine's clock with the first of its time servers that answers.
func (p *Prover) Clock(ctx context.Context, s *desired.State) Verdict {
	most := s.Pool.GetMaxClockOffset().AsDuration()
	if most <= 0 {
		most = defaultOffset
	}
	expected := "within " + most.String() + " of its time servers"
	note := ""
	if may, err := p.Host.MaySetClock(); err == nil && !may {
		note = "; observed only: this machine may not set its clock"
	}
	servers := s.Machine.GetNtpServers()
	server, best := p.firstTime(ctx, servers[:min(len(servers), maxTimeServers)])
	if server == "" {
		// A former server's answer would prove a change to servers that never answer, and the whole pool would fail minutes later.
		if known, off := p.known.now(time.Now()); slices.Contains(servers, known) && off <= most {
			return Proven(expected, "within "+most.String()+" of "+known+note)
		}
		return Unprovable(expected, "no time server answers"+note, "check that the machine reaches its time servers on UDP port 123")
	}
	p.known.set(server, best)
	// A sample's error is half its round-trip time (RFC 5905 section 8).
	switch off := best.Offset.Abs(); {
	case off <= most:
		return Proven(expected, "within "+most.String()+" of "+server+note)
	case off <= most+best.RTT/2:
		return Unprovable(expected, server+" answers too slowly for a measurement"+note, "use a time server that is nearer")
	}
	side := "behind"
	if best.Offset < 0 {
		side = "ahead of"
	}
	remedy := "see chronyc sources and chronyc tracking on the machine"
	if note != "" {
		remedy = "set the clock of the machine's host, or see whether the time server is right"
	}
	return Failed(expected, fmt.Sprintf("about %s %s %s", bucket(best.Offset.Abs()), side, server)+note, remedy)
}

// maxDrift is the assumed worst drift rate: the most that the kernel can correct (adjtimex(2)).
const maxDrift = 500e-6

// lastTime holds the last measured offset. While no time server answers, the proof holds until drift could exceed the tolerance.
type lastTime struct {
	mu     sync.Mutex
	server string
	off    time.Duration
	at     time.Time
}

func (l *lastTime) set(server string, a ntp.Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.server, l.off, l.at = server, a.Offset.Abs()+a.RTT/2, time.Now()
}

// now returns the last server that answered, if any, and the largest possible offset from it now.
func (l *lastTime) now(now time.Time) (server string, most time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	passed := now.Sub(l.at)
	// A clock step shows as a difference between wall and monotonic time.
	set := now.Round(0).Sub(l.at.Round(0)) - passed
	return l.server, l.off + set.Abs() + time.Duration(float64(passed)*maxDrift)
}

// firstTime asks all servers at once and returns the first one in order that answered, with its best sample.
func (p *Prover) firstTime(ctx context.Context, servers []string) (string, ntp.Answer) {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	best := make([]*ntp.Answer, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		wg.Go(func() {
			for range timeTries {
				a, err := p.Time(ctx, server)
				if err != nil {
					return
				}
				if best[i] == nil || a.RTT < best[i].RTT {
					best[i] = &a
				}
			}
		})
	}
	wg.Wait()
	for i, a := range best {
		if a != nil {
			return servers[i], *a
		}
	}
	return "", ntp.Answer{}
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

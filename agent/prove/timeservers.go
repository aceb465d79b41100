package prove

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/machine/ntp"
)

const (
	// maxTimeServers limits the servers that are queried at once, and timeTries the queries to a server whose answers are inconclusive.
	maxTimeServers = 4
	timeTries      = 3
	// Proofs repeat twice a second while any of them fails, and public servers block clients that ask so often. A server is therefore
	// left alone for a while after it has confirmed the clock, after it has refused to answer, and after any other outcome.
	pauseAfterSuccess = 16 * time.Second
	pauseAfterRefusal = 2 * time.Minute
	pauseAfterFailure = 2 * time.Second
	// maxDrift is the assumed worst drift rate: the most that the kernel can correct (adjtimex(2)).
	maxDrift = 500e-6
	// wrongFor is how long an old answer can show that the clock is wrong. After that, the daemon may have corrected it gradually.
	wrongFor = 10 * time.Minute
	// forgetAfter is how long a server that is no longer asked stays in memory.
	forgetAfter = time.Hour
)

// reading is one comparison of the machine's clock with a source.
type reading struct {
	source string
	// offset is how far the source is ahead of the machine, give or take uncertainty.
	offset, uncertainty time.Duration
	at                  time.Time
}

func (r reading) within(tolerance time.Duration) bool { return r.offset.Abs() <= tolerance }

func (r reading) certainlyBeyond(tolerance time.Duration) bool {
	return r.offset.Abs()-r.uncertainty > tolerance
}

// stepSince returns how far the clock was set forward since t, which shows as a difference between wall and monotonic time.
func stepSince(t time.Time) time.Duration {
	now := time.Now()
	return now.Round(0).Sub(t.Round(0)) - now.Sub(t)
}

type timeQuery func(ctx context.Context, server string) (ntp.Answer, error)

// timeServers caches the answers of NTP servers and rate-limits the queries to each. An answer is conclusive if it shows the clock
// within the tolerance, or beyond it by more than the measurement's uncertainty. The zero value is ready to use.
type timeServers struct {
	mu     sync.Mutex
	byName map[string]timeServer
}

// ask queries those of the servers that are due, all at once, and returns what is known of each in the given order.
func (t *timeServers) ask(ctx context.Context, query timeQuery, names []string, tolerance time.Duration) []timeServer {
	t.mu.Lock()
	defer t.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	servers := make([]timeServer, min(len(names), maxTimeServers))
	InParallel(len(servers), func(i int) {
		if servers[i] = t.byName[names[i]]; servers[i].due(tolerance) {
			servers[i].measure(ctx, query, names[i], tolerance)
		}
	})
	if t.byName == nil {
		t.byName = map[string]timeServer{}
	}
	for i, server := range servers {
		t.byName[names[i]] = server
	}
	maps.DeleteFunc(t.byName, func(_ string, s timeServer) bool { return time.Since(s.next) > forgetAfter })
	return servers
}

// timeServer is what is known of one server.
type timeServer struct {
	// last is the newest conclusive reading, and tolerance the tolerance that it was compared with.
	last      reading
	tolerance time.Duration
	// problem says why the newest query was inconclusive. It is empty if that query produced last.
	problem string
	// next is when the server may be asked again.
	next time.Time
}

// due reports whether the server's pause has ended, or its answer is outdated because the clock was set or the tolerance has changed.
func (s *timeServer) due(tolerance time.Duration) bool {
	outdated := s.tolerance != tolerance || stepSince(s.last.at).Abs() > time.Millisecond
	pauseEnded := !time.Now().Before(s.next)
	return pauseEnded || (s.problem == "" && outdated)
}

// measure queries the server until an answer is conclusive, at most timeTries times.
func (s *timeServer) measure(ctx context.Context, query timeQuery, name string, tolerance time.Duration) {
	s.problem, s.next = name+" answers too slowly for a measurement", time.Now().Add(pauseAfterFailure)
	for try := range timeTries {
		answer, err := query(ctx, name)
		if errors.Is(err, ntp.ErrRefused) {
			s.next = time.Now().Add(pauseAfterRefusal)
		}
		if err != nil {
			// After an earlier, inconclusive answer, keep the problem "answers too slowly".
			if try == 0 {
				s.problem = name + " " + describeTimeError(err)
			}
			return
		}
		// A sample's error is at most half its round-trip time (RFC 5905 section 8).
		r := reading{source: name, offset: answer.Offset, uncertainty: answer.RTT / 2, at: time.Now()}
		if r.within(tolerance) {
			s.next = r.at.Add(pauseAfterSuccess)
		} else if !r.certainlyBeyond(tolerance) {
			continue
		}
		s.last, s.tolerance, s.problem = r, tolerance, ""
		return
	}
}

// extrapolate returns the last reading, adjusted for steps of the clock and the worst possible drift since. It reports whether the
// reading is still conclusive.
func (s *timeServer) extrapolate(tolerance time.Duration) (reading, bool) {
	r := s.last
	if r.at.IsZero() {
		return r, false
	}
	age := time.Since(r.at)
	r.offset -= stepSince(r.at)
	r.uncertainty += time.Duration(float64(age) * maxDrift)
	stillRight := r.within(tolerance - r.uncertainty)
	stillWrong := r.certainlyBeyond(tolerance) && age < wrongFor
	return r, stillRight || stillWrong
}

// describeTimeError says what a server did, without the ports and addresses that vary between queries.
func describeTimeError(err error) string {
	_, unresolved := errors.AsType[*net.DNSError](err)
	switch {
	case unresolved:
		return "cannot be resolved"
	case errors.Is(err, ntp.ErrRefused):
		return "refuses this machine's queries"
	case errors.Is(err, ntp.ErrNotSynchronised):
		return "is not synchronised itself"
	}
	return "does not answer"
}

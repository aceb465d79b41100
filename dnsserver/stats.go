package dnsserver

// Stats contains a server's counters since it was created.
type Stats struct {
	// Queries counts all messages received, and TCP those received over TCP.
	Queries, TCP uint64
	// Positive, NoData and NameError count complete answers from the zones. Truncated counts answers that exceeded the size limit.
	Positive, NoData, NameError, Truncated uint64
	// Refused counts REFUSED answers (names outside the zones, disallowed requests), and Failed all other error codes.
	Refused, Failed uint64
	// Ignored counts messages that are not queries.
	Ignored uint64
	// Limited counts answers that the rate limit dropped, and Slipped those it truncated.
	Limited, Slipped uint64
	// Deferred counts queries passed to Fallback, Online or Special, and Overflowed those dropped because too many were waiting.
	Deferred, Overflowed uint64
	// Cookies counts queries with a valid server cookie.
	Cookies uint64
	// Unsent counts UDP answers that could not be sent.
	Unsent uint64
	// Connections counts accepted TCP connections, and Rejected those closed because of a limit.
	Connections, Rejected uint64
}

// addStats adds t to the server's counters and resets t. This lets each goroutine count in its own Stats without locking.
func (s *Server) addStats(t *Stats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sums := s.stats.counters()
	for i, n := range t.counters() {
		*sums[i] += *n
	}
	*t = Stats{}
}

func (t *Stats) counters() [17]*uint64 {
	return [...]*uint64{
		&t.Queries, &t.TCP, &t.Positive, &t.NoData, &t.NameError, &t.Truncated, &t.Refused, &t.Failed, &t.Ignored,
		&t.Limited, &t.Slipped, &t.Deferred, &t.Overflowed, &t.Cookies, &t.Unsent, &t.Connections, &t.Rejected,
	}
}

// Stats returns the counters. It may be called at any time.
func (s *Server) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

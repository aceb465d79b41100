//go:build linux

package main

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// sockets is the number of client sockets. Each has up to window (64) queries in flight, which makes 512 in total.
const sockets = 8

// lost is the timeout after which an unanswered query is counted as lost.
const lost = 300 * time.Millisecond

// One in sampled answers is fully verified. For the other answers, only the response code is checked.
const sampled = 64

// errSilent means that no query was answered, because the server is still starting or the host is overloaded.
var errSilent = errors.New("no answer came")

// load describes one load test: the queries are sent to a local UDP port, as fast as they are answered, for the duration length.
type load struct {
	port    int
	queries []query
	length  time.Duration
	// cpu is the processor to which the sending thread is pinned.
	cpu int
	// One in sample answers is fully verified.
	sample int
}

// outcome is the result of a load test.
type outcome struct {
	answered, lost int
	took           time.Duration
}

func (o *outcome) perSecond() float64 { return float64(o.answered) / o.took.Seconds() }

// flight tracks one query in flight. Its DNS message ID modulo window is its index in lane.flights. The ID grows by window each time
// the entry is reused, so that a late answer to an earlier query is recognized.
type flight struct {
	id    uint16
	busy  bool
	query int32
	since time.Duration
}

// lane is one socket with its queries in flight. free lists the unused indexes of flights.
type lane struct {
	*socket
	flights [window]flight
	free    []uint16
}

// generator runs a load on one thread.
type generator struct {
	load
	lanes []*lane
	next  int
	seen  int
	begin time.Time
	swept time.Duration
	outcome
}

// run runs the load test. It returns an error if an answer is wrong.
func (l load) run() (*outcome, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := stayOn(l.cpu); err != nil {
		return nil, err
	}
	g := &generator{load: l}
	for range sockets {
		s, err := openSocket(l.port)
		if err != nil {
			return nil, err
		}
		defer s.close()
		n := &lane{socket: s}
		for i := range uint16(window) {
			n.flights[i].id = i
			n.free = append(n.free, i)
		}
		g.lanes = append(g.lanes, n)
	}
	g.begin = time.Now()
	err := g.saturate()
	g.took = time.Since(g.begin)
	if err == nil && g.answered == 0 {
		err = errSilent
	}
	return &g.outcome, err
}

// stayOn pins the current thread to one processor.
func stayOn(cpu int) error {
	var set unix.CPUSet
	set.Set(cpu)
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		return fmt.Errorf("cannot stay on processor %d: %w", cpu, err)
	}
	return nil
}

// saturate keeps the maximum number of queries in flight. It never sleeps, because waking it would use the server's CPU time.
func (g *generator) saturate() error {
	for now := time.Duration(0); now < g.length; now = time.Since(g.begin) {
		for _, n := range g.lanes {
			if err := g.collect(n); err != nil {
				return err
			}
			g.fill(n, now)
		}
		g.expire(now)
	}
	return nil
}

// fill sends a query for each free entry of the lane.
func (g *generator) fill(n *lane, now time.Duration) {
	if len(n.free) == 0 {
		return
	}
	for i, slot := range n.free {
		f := &n.flights[slot]
		f.id += window
		f.query, f.since = int32((g.next+i)%len(g.queries)), now
		packet := g.queries[f.query].packet
		packet[0], packet[1] = byte(f.id>>8), byte(f.id)
		n.put(i, packet)
	}
	sent := n.send(len(n.free))
	for _, slot := range n.free[:sent] {
		n.flights[slot].busy = true
	}
	n.free = append(n.free[:0], n.free[sent:]...)
	g.next = (g.next + sent) % len(g.queries)
}

// collect receives and checks the answers that have arrived on a lane.
func (g *generator) collect(n *lane) error {
	for i := range n.receive() {
		answer := n.packet(i)
		if len(answer) < header {
			return errCut
		}
		id := uint16(answer[0])<<8 | uint16(answer[1])
		f := &n.flights[id%window]
		if !f.busy || f.id != id {
			// The query has already timed out.
			continue
		}
		if err := g.judge(&g.queries[f.query], answer); err != nil {
			return fmt.Errorf("an answer to query %x is wrong: %w", g.queries[f.query].packet, err)
		}
		f.busy = false
		n.free = append(n.free, id%window)
		g.answered++
	}
	return nil
}

// judge checks an answer: fully if it is sampled, and otherwise only for the response code, NOERROR (0) or NXDOMAIN (3).
func (g *generator) judge(q *query, answer []byte) error {
	if g.seen++; g.seen%g.sample == 0 {
		return check(q, answer)
	}
	want := byte(0)
	if q.kind == missing {
		want = 3
	}
	if code := answer[3] & 15; code != want {
		return fmt.Errorf("its code is %d, not %d", code, want)
	}
	return nil
}

// expire counts the queries that have timed out as lost and frees their entries. It scans at most eight times per timeout.
func (g *generator) expire(now time.Duration) {
	if now-g.swept < lost/8 {
		return
	}
	g.swept = now
	for _, n := range g.lanes {
		for i := range n.flights {
			if f := &n.flights[i]; f.busy && now-f.since > lost {
				f.busy = false
				n.free = append(n.free, uint16(i))
				g.lost++
			}
		}
	}
}

//go:build linux

package main

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// sockets times window is how many queries are outstanding: 512.
const sockets = 8

// lost is when a query without an answer is given up.
const lost = 300 * time.Millisecond

// sampled is how often an answer is read whole; of the others the code is looked at.
const sampled = 64

// errSilent is the error of a load that nothing answered: the server begins only, or the host has much else to do.
var errSilent = errors.New("no answer came")

// load is what to send.
type load struct {
	port    int
	queries []query
	length  time.Duration
	// cpu to stay on.
	cpu int
	// sample is after how many answers one is read whole.
	sample int
}

// outcome of a load.
type outcome struct {
	answered, lost int
	took           time.Duration
}

func (o *outcome) perSecond() float64 { return float64(o.answered) / o.took.Seconds() }

// flight is a query on its way. Its id is slot | turn*window.
type flight struct {
	id    uint16
	busy  bool
	query int32
	since time.Duration
}

// lane is a socket with its flights.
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

// run sends the load. Answers that are wrong are an error.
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

// stayOn has this thread run on one processor.
func stayOn(cpu int) error {
	var set unix.CPUSet
	set.Set(cpu)
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		return fmt.Errorf("cannot stay on processor %d: %w", cpu, err)
	}
	return nil
}

// saturate keeps all slots busy. It never sleeps: waking it would be work of the server's.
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

// fill sends a query for each free slot.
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

// collect takes what has come on a lane.
func (g *generator) collect(n *lane) error {
	for i := range n.receive() {
		answer := n.packet(i)
		if len(answer) < header {
			return errCut
		}
		id := uint16(answer[0])<<8 | uint16(answer[1])
		f := &n.flights[id%window]
		if !f.busy || f.id != id {
			// It was given up before.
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

// expire gives up what has no answer for long. It looks only now and then.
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

package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/provisionr/provisionr/dnsserver/tsig"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Times of NOTIFY (RFC 1996 section 3.6, which leaves them open).
const (
	// notifyRest is the least time between two messages about one zone to one secondary.
	notifyRest = time.Second
	// notifyFirst is the first retransmission timeout. It doubles up to notifyLast, and retries continue while the secondary is configured.
	notifyFirst = 2 * time.Second
	notifyLast  = time.Minute
	// maxNotify bounds the sockets that wait for an answer; further secondaries wait for one of them.
	maxNotify = 64
)

// target is a zone and a secondary that follows it.
type target struct {
	origin  string
	address netip.AddrPort
}

// notices tracks the notifications still to be sent to secondaries.
type notices struct {
	wake chan struct{}

	mu sync.Mutex
	// changed holds the origins that Run has not processed yet.
	changed map[string]bool
	// pending has an entry for each target being notified: true if the zone changed since the message in flight.
	pending map[target]bool
	// codes holds the response codes of targets that rejected a NOTIFY.
	codes map[target]zone.Rcode
}

// Notify queues a NOTIFY to the zones' secondaries without blocking. Notifications queued before Run are sent when it starts.
func (s *Server) Notify(origins ...string) {
	s.notices.mu.Lock()
	for _, origin := range origins {
		s.notices.changed[origin] = true
	}
	s.notices.mu.Unlock()
	select {
	case s.notices.wake <- struct{}{}:
	default: // A wake-up is already pending.
	}
}

// Run sends NOTIFY messages, and returns nil when ctx ends. It must not be called concurrently.
func (s *Server) Run(ctx context.Context) error {
	var senders sync.WaitGroup
	defer senders.Wait()
	s.notices.mu.Lock()
	s.notices.pending = map[target]bool{}
	s.notices.mu.Unlock()
	sockets := make(chan struct{}, maxNotify)
	for {
		for _, t := range s.newTargets() {
			senders.Go(func() { s.notifyTarget(ctx, t, sockets) })
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.notices.wake:
		}
	}
}

// newTargets drains the changed zones and returns their targets with no NOTIFY in flight. The others are marked for another.
func (s *Server) newTargets() []target {
	s.notices.mu.Lock()
	changed := s.notices.changed
	s.notices.changed = map[string]bool{}
	s.notices.mu.Unlock()
	var idle []target
	for origin := range changed {
		for _, secondary := range s.cfg.Policy(origin).Secondaries {
			t := target{origin, secondary.Address}
			s.notices.mu.Lock()
			if _, inFlight := s.notices.pending[t]; !inFlight {
				idle = append(idle, t)
			}
			s.notices.pending[t] = true
			s.notices.mu.Unlock()
		}
	}
	return idle
}

// popDue reports whether a NOTIFY is due for the target. If not, it removes the target.
func (n *notices) popDue(t target) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.pending[t] {
		delete(n.pending, t)
		return false
	}
	n.pending[t] = false
	return true
}

// clearDue records that the next message covers all changes so far.
func (n *notices) clearDue(t target) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pending[t] = false
}

// maxCodes bounds the targets whose refusals are remembered.
const maxCodes = 10000

// recordCode stores a target's response code and reports whether it changed.
func (n *notices) recordCode(t target, code zone.Rcode) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := n.codes[t] != code
	switch {
	case code == zone.Success:
		delete(n.codes, t)
	case changed:
		if len(n.codes) >= maxCodes {
			clear(n.codes) // Removed targets leave entries behind.
		}
		n.codes[t] = code
	}
	return changed
}

// notifyTarget notifies one target, with retries, until no change is pending.
func (s *Server) notifyTarget(ctx context.Context, t target, sockets chan struct{}) {
	log := s.cfg.Logger.With("zone", t.origin, "secondary", t.address)
	for s.notices.popDue(t) {
		failed := false
		for wait := notifyFirst; ; wait = min(2*wait, notifyLast) {
			started := time.Now()
			err := s.sendNotify(ctx, t, min(wait, 2*notifyFirst), sockets, log)
			if ctx.Err() != nil {
				return
			}
			if failed = failed && !errors.Is(err, errGone); err == nil || errors.Is(err, errGone) {
				break
			}
			if !failed {
				failed = true
				log.Warn("cannot notify secondary, trying again", "error", err)
			}
			if !pause(ctx, wait-time.Since(started)) {
				return
			}
			s.notices.clearDue(t)
		}
		if failed {
			log.Info("secondary answers again")
		}
		if !pause(ctx, notifyRest) {
			return
		}
	}
}

func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

var (
	errNoAnswer = errors.New("no answer")
	errGone     = errors.New("the zone or its secondary is gone")
)

// sendNotify sends one NOTIFY for the current version and waits for the response. It returns errGone if the zone or the secondary was
// removed.
func (s *Server) sendNotify(ctx context.Context, t target, wait time.Duration, sockets chan struct{}, log *slog.Logger) error {
	select {
	case sockets <- struct{}{}:
		defer func() { <-sockets }()
	case <-ctx.Done():
		return ctx.Err()
	}
	zones, secondaries := s.cfg.Set().Zones(), s.cfg.Policy(t.origin).Secondaries
	z := slices.IndexFunc(zones, func(z *zone.Zone) bool { return z.Origin() == t.origin })
	i := slices.IndexFunc(secondaries, func(s Secondary) bool { return s.Address == t.address })
	if z < 0 || i < 0 {
		return errGone
	}
	conn, err := s.cfg.Dial(ctx, t.address)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // Closing interrupts the read.
	defer func() {
		if stop() {
			_ = conn.Close()
		}
	}()
	if err := conn.SetDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	msg := notification(zones[z])
	a := awaited{query: msg}
	if key := secondaries[i].Key; !key.IsZero() {
		msg, a.session = tsig.Begin(key, msg, time.Now())
	}
	if _, err := conn.Write(msg); err != nil {
		return err
	}
	code, err := a.read(conn)
	switch {
	case err != nil || !s.notices.recordCode(t, code):
	case code == zone.Success:
		log.Info("secondary wants to be notified again")
	default:
		log.Warn("secondary does not want to be notified", "rcode", uint16(code), "serial", zones[z].Serial())
	}
	return err
}

// notification makes a NOTIFY (RFC 1996 section 3.7) that names the version.
func notification(z *zone.Zone) []byte {
	const authoritative = 0x04
	msg := make([]byte, headerSize, 512)
	binary.BigEndian.PutUint16(msg, uint16(rand.Uint32()))
	msg[2] = zone.OpcodeNotify<<3 | authoritative
	msg[5], msg[7] = 1, 1
	msg = appendName(msg, z.Origin())
	msg = append(msg, 0, byte(zone.TypeSOA), 0, classIN)
	return appendBody(append(msg, 0xc0, headerSize), z.SOA())
}

// awaited is an outgoing query that has no answer yet.
type awaited struct {
	// query is without its TSIG record.
	query   []byte
	session *tsig.Session
}

// read waits for the response and returns its code. It ignores unrelated or badly signed messages, which anybody could send, but returns
// the last such error if no valid response arrives.
func (a awaited) read(conn net.Conn) (zone.Rcode, error) {
	buf := make([]byte, 4096)
	wrong := errNoAnswer
	// The bound keeps a flood from occupying the reader.
	for range 64 {
		n, err := conn.Read(buf)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, wrong
		}
		if err != nil {
			return 0, err
		}
		code, err := a.accept(buf[:n])
		if err == nil {
			return code, nil
		}
		wrong = err
	}
	return 0, wrong
}

func (a awaited) accept(msg []byte) (zone.Rcode, error) {
	const response, opcode = 0x80, 0x78
	if len(msg) < headerSize || [2]byte(msg) != [2]byte(a.query) || msg[2]&response == 0 || msg[2]&opcode != a.query[2]&opcode {
		return 0, errors.New("the response does not match the NOTIFY")
	}
	if a.session != nil {
		if _, err := a.session.Accept(msg, time.Now()); err != nil {
			return 0, fmt.Errorf("cannot verify the answer with code %d: %w", msg[3]&0xf, err)
		}
	}
	return zone.Rcode(msg[3] & 0xf), nil
}

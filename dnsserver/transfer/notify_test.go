package transfer_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/transfer"
	"github.com/provisionr/provisionr/dnsserver/tsig"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

var secondaryAddr = netip.MustParseAddrPort("192.0.2.1:53")

// notified records one NOTIFY message that a secondary received.
type notified struct {
	after  time.Duration
	to     netip.AddrPort
	origin string
	serial uint32
}

// fakeSecondaries simulates secondary servers on in-memory connections and records the NOTIFY messages they receive.
type fakeSecondaries struct {
	t     *testing.T
	start time.Time
	// silent is a secondary that never answers.
	silent netip.AddrPort

	mu  sync.Mutex
	got []notified
	// answer returns the responses to a message. If it is nil, no secondary responds.
	answer func(msg []byte, m *dns.Msg) [][]byte
}

func (f *fakeSecondaries) dial(_ context.Context, to netip.AddrPort) (net.Conn, error) {
	ours, theirs := net.Pipe()
	go func() {
		buf := make([]byte, 4096)
		for {
			n, err := theirs.Read(buf)
			if errors.Is(err, io.EOF) {
				return
			}
			m := unpack(f.t, buf[:n])
			f.mu.Lock()
			f.got = append(f.got, notified{time.Since(f.start), to, m.Question[0].Name, m.Answer[0].(*dns.SOA).Serial})
			answer := f.answer
			f.mu.Unlock()
			if answer == nil || to == f.silent {
				continue
			}
			for _, msg := range answer(slices.Clone(buf[:n]), m) {
				if _, err := theirs.Write(msg); err != nil {
					return
				}
			}
		}
	}()
	return ours, nil
}

func (f *fakeSecondaries) set(answer func(msg []byte, m *dns.Msg) [][]byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.answer = answer
}

// times returns the arrival times of the messages, in seconds since the start.
func (f *fakeSecondaries) times() (seconds []float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.got {
		seconds = append(seconds, n.after.Seconds())
	}
	return seconds
}

func reply(code int) func([]byte, *dns.Msg) [][]byte {
	return func(_ []byte, m *dns.Msg) [][]byte {
		msg, err := new(dns.Msg).SetRcode(m, code).Pack()
		if err != nil {
			panic(err)
		}
		return [][]byte{msg}
	}
}

// inBubble runs test in synctest's virtual time, with a running server that notifies one fake secondary.
func inBubble(t *testing.T, test func(t *testing.T, w *testServer, f *fakeSecondaries)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeSecondaries{t: t, start: time.Now(), answer: reply(dns.RcodeSuccess)}
		w := newTestServer(t, transfer.Config{Dial: f.dial}, newZone(t, zone.Config{Serial: 1}))
		w.policy[origin] = transfer.Policy{Secondaries: []transfer.Secondary{{Address: secondaryAddr}}}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- w.Run(ctx) }()
		test(t, w, f)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func equalTimes(t *testing.T, got, want []float64) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("notified after %v s, want %v", got, want)
	}
}

// A burst of changes causes one NOTIFY immediately and one a second later, which has the latest serial.
func TestNotifyCoalesces(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		for serial := range uint32(50) {
			w.setZones(newZone(t, zone.Config{Serial: serial + 2}))
			w.Notify(origin)
			synctest.Wait()
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		equalTimes(t, f.times(), []float64{0, 1})
		if last := f.got[1]; last != (notified{time.Second, secondaryAddr, origin, 51}) {
			t.Errorf("last NOTIFY = %+v, want serial 51 after 1s", last)
		}
	})
}

func TestNotifyRate(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		for range 1000 {
			w.Notify(origin)
			time.Sleep(10 * time.Millisecond)
		}
		if n := len(f.times()); n < 10 || n > 11 {
			t.Errorf("notified %d times in 10 s, want 10 or 11", n)
		}
	})
}

// An unanswered NOTIFY is retried with exponential backoff until it is answered. Further changes do not shorten the backoff.
func TestNotifyRetries(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		f.set(nil)
		w.Notify(origin)
		for range 200 {
			time.Sleep(time.Second)
			w.Notify(origin)
		}
		equalTimes(t, f.times(), []float64{0, 2, 6, 14, 30, 62, 122, 182})
		f.set(reply(dns.RcodeSuccess))
		time.Sleep(time.Hour)
		equalTimes(t, f.times()[8:], []float64{242})
		w.Notify(origin)
		synctest.Wait()
		if n := len(f.times()); n != 10 {
			t.Errorf("notified %d times, want an immediate 10th NOTIFY", n)
		}
	})
}

// Any response code stops the retries. A secondary that refuses is not notified again until the next change.
func TestNotifyRefused(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		f.set(reply(dns.RcodeRefused))
		w.Notify(origin)
		time.Sleep(time.Hour)
		equalTimes(t, f.times(), []float64{0})
	})
}

// Responses that do not match the NOTIFY are ignored, so the retries continue.
func TestNotifyForged(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		f.set(func(_ []byte, m *dns.Msg) (answers [][]byte) {
			for _, change := range []func(m *dns.Msg){
				func(m *dns.Msg) { m.Id++ }, func(m *dns.Msg) { m.Response = false }, func(m *dns.Msg) { m.Opcode = dns.OpcodeQuery },
			} {
				answer := new(dns.Msg).SetReply(m)
				change(answer)
				msg, err := answer.Pack()
				if err != nil {
					t.Error(err)
				}
				answers = append(answers, msg)
			}
			return append(answers, []byte("short"), nil)
		})
		w.Notify(origin)
		time.Sleep(7 * time.Second)
		equalTimes(t, f.times(), []float64{0, 2, 6})
	})
}

// With a TSIG key, only a validly signed response stops the retries, even if forged responses arrive first.
func TestNotifySigned(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		key := newKey(t, keyName)
		w.policy[origin] = transfer.Policy{Secondaries: []transfer.Secondary{{Address: secondaryAddr, Key: key}}}
		w.Notify(origin)
		time.Sleep(3 * time.Second)
		equalTimes(t, f.times(), []float64{0, 2})
		f.set(func(msg []byte, m *dns.Msg) [][]byte {
			stripped, session, err := tsig.Verify([]tsig.Key{key}, msg, time.Now())
			if err != nil || session.Code() != tsig.OK {
				t.Errorf("Verify = %v, %v; want a validly signed NOTIFY", session, err)
			}
			good := reply(dns.RcodeSuccess)(nil, unpack(t, stripped))[0]
			forged := session.Sign(slices.Clone(good), time.Now().Add(time.Hour))
			_, session, _ = tsig.Verify([]tsig.Key{key}, msg, time.Now())
			return [][]byte{good, forged, session.Sign(good, time.Now())}
		})
		time.Sleep(time.Hour)
		equalTimes(t, f.times(), []float64{0, 2, 6})
	})
}

// An unresponsive secondary does not delay the other secondaries, and a removed secondary gets no more messages.
func TestNotifyOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *testServer, f *fakeSecondaries) {
		other := netip.MustParseAddrPort("[2001:db8::1]:53")
		w.policy[origin] = transfer.Policy{Secondaries: []transfer.Secondary{{Address: secondaryAddr}, {Address: other}}}
		f.silent = secondaryAddr
		for range 3 {
			w.Notify(origin, "unknown.test.")
			time.Sleep(2 * time.Second)
		}
		synctest.Wait()
		received := map[netip.AddrPort]int{}
		for _, n := range f.got {
			received[n.to]++
		}
		if received[other] != 3 || received[secondaryAddr] != 3 {
			t.Errorf("messages received = %v, want 3 each", received)
		}
		w.mu.Lock()
		w.policy[origin] = transfer.Policy{}
		w.mu.Unlock()
		time.Sleep(time.Hour)
		if n := len(f.times()); n != 6 {
			t.Errorf("notified %d times, want still 6", n)
		}
	})
}

// A failed dial is retried with backoff.
func TestNotifyDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		w := newTestServer(t, transfer.Config{Dial: func(context.Context, netip.AddrPort) (net.Conn, error) {
			tries++
			return nil, errors.New("unreachable")
		}}, newZone(t, zone.Config{}))
		w.policy[origin] = transfer.Policy{Secondaries: []transfer.Secondary{{Address: secondaryAddr}}}
		w.Notify(origin) // This is queued until Run starts.
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		if err := w.Run(ctx); err != nil {
			t.Error(err)
		}
		if tries != 4 {
			t.Errorf("%d tries in 15 s, want 4", tries)
		}
	})
}

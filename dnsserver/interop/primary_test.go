//go:build machine

package interop

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/dnsserver/transfer"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// primary is our DNS server with zone transfers and online signing, wired together as in production.
type primary struct {
	*dnsserver.Server
	addr      netip.AddrPort
	transfers *transfer.Server
	online    *dnssec.Online
	policy    atomic.Pointer[map[string]transfer.Policy]
	log       *transferCounter
}

// serve runs our server with the zones until the test ends. configure, if not nil, can change the configuration first.
func serve(t *testing.T, zones []*zone.Zone, configure func(*dnsserver.Config)) *primary {
	t.Helper()
	p := &primary{online: dnssec.NewOnline(dnssec.OnlineConfig{}), log: &transferCounter{sent: map[transferID]int{}}}
	p.policy.Store(&map[string]transfer.Policy{})
	var err error
	p.transfers, err = transfer.New(transfer.Config{
		Set: func() *zone.Set { return p.Current() }, Online: p.online.Answer, Logger: slog.New(p.log),
		Policy: func(origin string) transfer.Policy { return (*p.policy.Load())[origin] },
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg := dnsserver.Config{
		Addrs: []netip.AddrPort{netip.AddrPortFrom(loopback, 0)}, Logger: slog.New(slog.DiscardHandler), ID: identity,
		Special: p.transfers.Special, Online: p.online.Answer,
	}
	if configure != nil {
		configure(&cfg)
	}
	if p.Server, err = dnsserver.New(cfg); err != nil {
		t.Fatal(err)
	}
	p.publish(t, zones...)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	for _, run := range []func(context.Context) error{p.Run, p.transfers.Run} {
		running.Go(func() {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		})
	}
	<-p.Ready()
	p.addr = p.Addr()
	return p
}

// publish replaces the zones that the server answers from.
func (p *primary) publish(t *testing.T, zones ...*zone.Zone) {
	t.Helper()
	if err := p.Set(zones); err != nil {
		t.Fatal(err)
	}
}

// transferID identifies the transfers to count: by the secondary's TSIG key, the zone, and the kind (AXFR or IXFR).
type transferID struct{ key, zone, kind string }

// transferCounter is a slog.Handler that counts the transfers that our server logs. Handlers derived by WithAttrs count in their root
// handler.
type transferCounter struct {
	mu          sync.Mutex
	sent        map[transferID]int
	attr        []slog.Attr
	rootHandler *transferCounter
}

func (c *transferCounter) Enabled(context.Context, slog.Level) bool { return true }
func (c *transferCounter) WithGroup(string) slog.Handler            { return c }

func (c *transferCounter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &transferCounter{attr: append(c.attr[:len(c.attr):len(c.attr)], attrs...), rootHandler: c.root()}
}

func (c *transferCounter) root() *transferCounter {
	if c.rootHandler != nil {
		return c.rootHandler
	}
	return c
}

func (c *transferCounter) Handle(_ context.Context, r slog.Record) error {
	var s transferID
	for _, a := range c.attr {
		switch a.Key {
		case "key":
			s.key = a.Value.String()
		case "zone":
			s.zone = a.Value.String()
		case "kind":
			s.kind = a.Value.String()
		}
	}
	if r.Message == "zone transferred" {
		root := c.root()
		root.mu.Lock()
		defer root.mu.Unlock()
		root.sent[s]++
	}
	return nil
}

// count returns how many transfers there were.
func (c *transferCounter) count(s transferID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent[s]
}

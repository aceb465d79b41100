package dnszone

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// Every listener serves the current zones, whether it started before or after they were published, and is removed when its context
// ends.
func TestListeners(t *testing.T) {
	r := &Service{config: ServiceConfig{Name: "a", Logger: slog.New(slog.DiscardHandler)}}
	publish := func(serial uint32) {
		z, err := zone.Build(zone.Config{Origin: "example.org", Serial: serial, TTL: 30, NS: []zone.NameServer{{Name: "ns.example.net"}}})
		if err == nil {
			err = r.Set([]*zone.Zone{z})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var group errgroup.Group
	for serial := range uint32(3) {
		if err := r.Listen(ctx, &group, []netip.Addr{netip.MustParseAddr("127.0.0.1")}); err != nil {
			t.Fatal(err)
		}
		publish(serial)
		for i, l := range r.listeners {
			if got := l.Current().Zones()[0].Serial(); got != serial {
				t.Errorf("listener %d answers serial %d, not %d", i, got, serial)
			}
		}
	}
	if err := r.Listen(ctx, &group, []netip.Addr{netip.MustParseAddr("127.0.0.1")}); err != nil {
		t.Fatal(err)
	}
	if got := r.listeners[3].Current().Zones()[0].Serial(); got != 2 {
		t.Errorf("a listener that starts later serves serial %d, want 2", got)
	}
	cancel()
	if err := group.Wait(); err != nil || len(r.listeners) != 0 {
		t.Errorf("%d listeners are left: %v", len(r.listeners), err)
	}
}

// Zones are published once the state has caught up, or after a timeout, but not if the server stops first.
func TestPublishingWaitsForTheStateToCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, after := range []time.Duration{0, time.Second, time.Hour} {
			caughtUp := make(chan struct{})
			time.AfterFunc(after, func() { close(caughtUp) })
			begin := time.Now()
			var ran time.Duration
			run := (&Service{config: ServiceConfig{CaughtUp: caughtUp}}).afterCatchUp(func(context.Context) error {
				ran = time.Since(begin)
				return nil
			})
			if err := run(t.Context()); err != nil || ran != min(after, catchUpTimeout) {
				t.Errorf("published after %s, the state was there after %s: %v", ran, after, err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		run := (&Service{config: ServiceConfig{CaughtUp: make(chan struct{})}}).afterCatchUp(func(context.Context) error {
			t.Error("published after the end")
			return nil
		})
		if err := run(ctx); err != nil {
			t.Error(err)
		}
	})
}

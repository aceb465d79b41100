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

func TestPublishingWaitsForTheStateToCatchUp(t *testing.T) {
	for name, c := range map[string]struct {
		leader              string
		caughtUpAfter, want time.Duration
	}{
		"caught up quickly":         {leader: "s2", caughtUpAfter: time.Second, want: time.Second},
		"no leader":                 {caughtUpAfter: time.Hour, want: catchUpTimeout},
		"the leader retries late":   {leader: "s2", caughtUpAfter: 13 * time.Second, want: 13 * time.Second},
		"the leader never delivers": {leader: "s2", caughtUpAfter: time.Hour, want: catchUpTimeout + replicationTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			caughtUp := make(chan struct{})
			time.AfterFunc(c.caughtUpAfter, func() { close(caughtUp) })
			service := &Service{config: ServiceConfig{Name: "s1", CaughtUp: caughtUp, Leader: func() string { return c.leader }}}
			began := time.Now()
			var got time.Duration
			err := service.afterCatchUp(func(context.Context) error {
				got = time.Since(began)
				return nil
			})(t.Context())
			if err != nil || got != c.want {
				t.Errorf("%s: published after %s with error %v, want after %s", name, got, err, c.want)
			}
		})
	}
}

func TestServerThatStopsBeforeCatchingUpPublishesNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	service := &Service{config: ServiceConfig{Leader: func() string { return "" }}}
	err := service.afterCatchUp(func(context.Context) error {
		t.Error("the zones were published, want nothing after the server has stopped")
		return nil
	})(ctx)
	if err != nil {
		t.Error(err)
	}
}

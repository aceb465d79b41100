package server

import (
	"context"
	"log/slog"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/dnsserver/transfer"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// cookieCheck is how often the DNS cookie secrets are refreshed. They change once a day.
const cookieCheck = time.Minute

// catchUp is how long DNS waits for this member's state to catch up. After that, stale answers are better than none.
const catchUp = 10 * time.Second

// dnsService serves the zones, signs them and transfers them to secondaries. Listeners are added as networks appear.
type dnsService struct {
	server    *Server
	log       *slog.Logger
	online    *dnssec.Online
	transfers *transfer.Server
	known     sources
	cookies   atomic.Pointer[[2][16]byte]
	// set holds the zones being served.
	set atomic.Pointer[zone.Set]

	mu        sync.Mutex
	listeners []*dnsserver.Server
}

// serveNames starts the DNS service on the given addresses.
func (s *Server) serveNames(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	log := s.config.Logger.With("part", "dns")
	workers := max(1, runtime.GOMAXPROCS(0)/2) // The other half answers queries.
	r := &dnsService{server: s, log: log, online: dnssec.NewOnline(dnssec.OnlineConfig{Workers: workers})}
	r.cookies.Store(&[2][16]byte{})
	var err error
	if r.transfers, err = transfer.New(transfer.Config{Set: r.set.Load, Policy: s.zoneKeys.Policy, Online: r.online.Answer, Logger: log}); err != nil {
		return err
	}
	publisher, err := dnszone.NewPublisher(dnszone.PublisherConfig{
		State: s.store, Answers: r, Logger: log, Zones: dnszone.Config{Signing: s.zoneKeys}, Delta: r.transfers.Delta,
	})
	if err != nil {
		return err
	}
	s.names = r
	if err := r.listen(ctx, group, hosts); err != nil {
		return err
	}
	for _, run := range []func(context.Context) error{r.transfers.Run, r.afterCatchUp(publisher.Run), r.notifyLate, r.keepCookies} {
		group.Go(func() error { return run(ctx) })
	}
	group.Go(func() error { return s.zoneKeys.Follow(ctx, r.online) })
	group.Go(func() error { return s.queries.sample(ctx, r.queries) })
	group.Go(func() error { return r.known.watch(ctx, s.store) })
	return nil
}

// listen serves DNS on further addresses until ctx ends.
func (r *dnsService) listen(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	config := r.server.config
	if config.Simulation.Zones != nil {
		return nil
	}
	var addresses []netip.AddrPort
	for _, host := range hosts {
		addresses = append(addresses, netip.AddrPortFrom(host, config.Ports.DNS))
	}
	l, err := dnsserver.New(dnsserver.Config{
		Addrs: addresses, ID: config.Name, RateLimit: config.DNSRateLimit, Known: r.known.has,
		Cookies: func() [2][16]byte { return *r.cookies.Load() },
		Special: r.transfers.Special, Online: r.online.Answer, Logger: r.log,
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	l.Use(r.set.Load())
	r.listeners = append(r.listeners, l)
	group.Go(func() error {
		defer r.removeListener(l)
		return l.Run(ctx)
	})
	return nil
}

func (r *dnsService) removeListener(l *dnsserver.Server) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listeners = slices.DeleteFunc(r.listeners, func(have *dnsserver.Server) bool { return have == l })
}

// Set starts serving the zones, then notifies the secondaries unless they may have newer data.
func (r *dnsService) Set(zones []*zone.Zone) error {
	set, err := zone.NewSet(zones)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.set.Store(set)
	if serve := r.server.config.Simulation.Zones; serve != nil {
		serve(set)
	}
	for _, l := range r.listeners {
		l.Use(set)
	}
	select {
	case <-r.server.caughtUp:
		r.notify(zones)
	default:
	}
	return nil
}

func (r *dnsService) notify(zones []*zone.Zone) {
	origins := make([]string, len(zones))
	for i, z := range zones {
		origins[i] = z.Origin()
	}
	r.transfers.Notify(origins...)
}

// afterCatchUp delays run until the state has caught up, or for catchUp at most.
func (r *dnsService) afterCatchUp(run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return nil
		case <-r.server.caughtUp:
		case <-time.After(catchUp):
		}
		return run(ctx)
	}
}

// notifyLate notifies the secondaries of zone versions served before the state caught up.
func (r *dnsService) notifyLate(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-r.server.caughtUp:
		if set := r.set.Load(); set != nil {
			r.notify(set.Zones())
		}
	}
	return nil
}

// keepCookies refreshes the DNS cookie secrets, which every member derives from the cluster's keys once it has them.
func (r *dnsService) keepCookies(ctx context.Context) error {
	for {
		changed := r.server.store.Watch(state.TableCluster)
		if secrets, err := r.server.ca.CookieSecrets(time.Now()); err == nil {
			r.cookies.Store(&secrets)
		} else {
			r.log.Debug("no dns cookies yet", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(cookieCheck):
			continue
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second): // Every change of a name also changes that table, so limit the rate.
		}
	}
}

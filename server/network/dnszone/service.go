package dnszone

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/dnsserver"
	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/dnsserver/transfer"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/times"
	"github.com/provisionr/provisionr/server/state"
)

// cookieRefreshInterval is how often the DNS cookie secrets are refreshed. They change once a day.
const cookieRefreshInterval = time.Minute

const (
	// catchUpTimeout is how long a starting server waits for its state to catch up before it answers queries. If the cluster has no
	// leader by then, stale answers are better than none.
	catchUpTimeout = 10 * time.Second
	// replicationTimeout is the additional wait if there is a leader, which answers queries in the meantime. Raft pauses for up to ten
	// seconds between its attempts to send entries to a server that was down, so catching up may only just have begun.
	replicationTimeout = 30 * time.Second
)

// Keys are the DNSSEC and transfer keys of zones.
type Keys interface {
	Signing
	Policy(origin string) transfer.Policy
}

// ServiceConfig of a Service. All fields without a default are required.
type ServiceConfig struct {
	// Name identifies this server in answers.
	Name string
	Port uint16
	// RateLimit is passed to [dnsserver.Config]. Machines and secondaries are exempt.
	RateLimit int
	State     *state.Store
	// CaughtUp is closed once State has caught up with the cluster.
	CaughtUp <-chan struct{}
	// Leader returns the name of the cluster's leader, or "" if none is known.
	Leader func() string
	Keys   Keys
	// Online signs responses at query time. The caller supplies its keys.
	Online *dnssec.Online
	// CookieSecrets returns the secrets of DNS cookies at a time.
	CookieSecrets func(time.Time) ([2][16]byte, error)
	// Divert, if set, receives each version of the zones, and the Service does not listen on the DNS port.
	Divert func(*zone.Set)
	Logger *slog.Logger
}

// Service serves the zones, signs them and transfers them to secondaries. Listeners are added as networks appear.
type Service struct {
	config    ServiceConfig
	publisher *Publisher
	transfers *transfer.Server
	known     exemptSources
	history   queryHistory
	cookies   atomic.Pointer[[2][16]byte]
	// set holds the zones being served.
	set atomic.Pointer[zone.Set]

	mu        sync.Mutex
	listeners []*dnsserver.Server
}

// NewService returns a service without listeners.
func NewService(c ServiceConfig) (r *Service, err error) {
	r = &Service{config: c}
	r.cookies.Store(&[2][16]byte{})
	if r.transfers, err = transfer.New(transfer.Config{Set: r.set.Load, Policy: c.Keys.Policy, Online: c.Online.Answer, Logger: c.Logger}); err != nil {
		return nil, err
	}
	r.publisher, err = NewPublisher(PublisherConfig{
		State: c.State, Answers: r, Logger: c.Logger, Zones: Config{Signing: c.Keys}, Delta: r.transfers.Delta,
	})
	return r, err
}

// Run keeps the zones current and transfers them until ctx ends.
func (r *Service) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, run := range []func(context.Context) error{r.transfers.Run, r.afterCatchUp(r.publisher.Run), r.notifyLate, r.refreshCookies} {
		group.Go(func() error { return run(ctx) })
	}
	group.Go(func() error { return r.history.sample(ctx, r.queries) })
	group.Go(func() error { return r.known.watch(ctx, r.config.State) })
	return group.Wait()
}

// Listen serves DNS on further addresses, in group, until ctx ends.
func (r *Service) Listen(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	config := r.config
	if config.Divert != nil {
		return nil
	}
	var addresses []netip.AddrPort
	for _, host := range hosts {
		addresses = append(addresses, netip.AddrPortFrom(host, config.Port))
	}
	l, err := dnsserver.New(dnsserver.Config{
		Addrs: addresses, ID: config.Name, RateLimit: config.RateLimit, Known: r.known.has,
		Cookies: func() [2][16]byte { return *r.cookies.Load() },
		Special: r.transfers.Special, Online: config.Online.Answer, Logger: config.Logger,
	})
	if err != nil {
		return err
	}
	r.mu.Lock()
	l.Use(r.set.Load())
	r.listeners = append(r.listeners, l)
	r.mu.Unlock()
	// Run fails only if it cannot listen.
	ended := make(chan error, 1)
	group.Go(func() error {
		defer r.removeListener(l)
		ended <- l.Run(ctx)
		return nil
	})
	select {
	case <-l.Ready():
		return nil
	case err := <-ended:
		return err
	}
}

// Stats returns the counters of each listener.
func (r *Service) Stats() (all []dnsserver.Stats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.listeners {
		all = append(all, l.Stats())
	}
	return all
}

func (r *Service) removeListener(l *dnsserver.Server) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listeners = slices.DeleteFunc(r.listeners, func(have *dnsserver.Server) bool { return have == l })
}

// Set starts serving the zones, then notifies the secondaries unless they may have newer data.
func (r *Service) Set(zones []*zone.Zone) error {
	set, err := zone.NewSet(zones)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.set.Store(set)
	if serve := r.config.Divert; serve != nil {
		serve(set)
	}
	for _, l := range r.listeners {
		l.Use(set)
	}
	select {
	case <-r.config.CaughtUp:
		r.notify(zones)
	default:
	}
	return nil
}

func (r *Service) notify(zones []*zone.Zone) {
	origins := make([]string, len(zones))
	for i, z := range zones {
		origins[i] = z.Origin()
	}
	r.transfers.Notify(origins...)
}

// afterCatchUp delays run until the state has caught up, or until the timeouts for that have passed.
func (r *Service) afterCatchUp(run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		r.awaitCatchUp(ctx, catchUpTimeout)
		if leader := r.config.Leader(); leader != "" && leader != r.config.Name {
			r.awaitCatchUp(ctx, replicationTimeout)
		}
		if ctx.Err() != nil {
			return nil
		}
		return run(ctx)
	}
}

func (r *Service) awaitCatchUp(ctx context.Context, timeout time.Duration) {
	select {
	case <-ctx.Done():
	case <-r.config.CaughtUp:
	case <-time.After(timeout):
	}
}

// notifyLate notifies the secondaries of zone versions served before the state caught up.
func (r *Service) notifyLate(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-r.config.CaughtUp:
		r.notify(r.set.Load().Zones())
	}
	return nil
}

// refreshCookies refreshes the DNS cookie secrets, which every server derives from the cluster's keys once it has them.
func (r *Service) refreshCookies(ctx context.Context) error {
	for {
		changed := r.config.State.Watch(state.TableCluster)
		if secrets, err := r.config.CookieSecrets(time.Now()); err == nil {
			r.cookies.Store(&secrets)
		} else {
			r.config.Logger.Debug("no dns cookies yet", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(cookieRefreshInterval):
			continue
		}
		// Every change of a name also changes that table, so limit the rate.
		if !times.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

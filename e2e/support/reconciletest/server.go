package reconciletest

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// Hook is called at every point between two steps of a server that a crash could separate: see reconcile.Config.Hook.
type Hook func(s *Server, point string)

// Server is a simulated Provisionr server that runs the real control loop. It is the leader from its start until it is killed or
// deposed.
type Server struct {
	world *World
	// leaderCtx is cancelled when the server loses the leadership, and processCtx when it is killed.
	leaderCtx, processCtx context.Context
	depose                context.CancelFunc
	kill                  context.CancelFunc
	done                  chan struct{}
}

// Start starts a server, which is the leader immediately. Only one should run at a time. The hook may be nil; it may kill or depose its
// server.
func (w *World) Start(ctx context.Context, hook Hook) *Server {
	w.t.Helper()
	s := &Server{world: w, done: make(chan struct{})}
	s.processCtx, s.kill = context.WithCancel(ctx)
	s.leaderCtx, s.depose = context.WithCancel(s.processCtx)
	providers := w.Providers
	if w.Renew != nil {
		providers = w.Renew()
	}
	var registry provider.Registry
	for name, p := range providers {
		if w.Order != 0 {
			p = yieldingProvider{p.(*sim.Provider), w, name}
		}
		registry.Set(name, s.wrapProvider(p))
	}
	c := reconcile.Config{
		NotUndone: plan.NotUndone,
		Member:    "s1", Leadership: s, Store: w.store, Providers: &registry, Sessions: w, Tokens: s, Agents: s,
		Logger: slog.New(slog.DiscardHandler), DesiredHash: DesiredHash,
		// A hash depends only on the records of the machine's own slot and pool, and on secrets, which the loop follows anyway.
		DesiredChanges: func(_, _ *state.Snapshot) (map[string]bool, bool) { return nil, false },
		Audit:          func(difference string) { w.t.Error(difference) },
		Seed:           func(*state.Snapshot, *provisionrv1.Network) (*provisionrv1.Seed, error) { return Seed(), nil },
		Hook: func(point string) {
			if hook != nil {
				hook(s, point)
			}
		},
	}
	if w.Loop != nil {
		w.Loop(&c)
	}
	loop, err := reconcile.New(c)
	if err != nil {
		w.t.Fatal(err)
	}
	go func() {
		defer close(s.done)
		_ = loop.Run(s.leaderCtx)
	}()
	w.Yield("started")
	return s
}

// Keep keeps a server running until ctx ends, by starting a new one whenever the previous one stops.
func (w *World) Keep(ctx context.Context, hook Hook) {
	go func() {
		for ctx.Err() == nil {
			<-w.Start(ctx, hook).Done()
		}
	}()
}

// Kill ends the process: calls in flight are cut off, and nothing that it does afterwards has an effect. A call that a
// provider has begun may still act.
func (s *Server) Kill() { s.kill() }

// Depose ends the leadership. Calls in flight continue as far as their contexts allow, but nothing more is committed.
func (s *Server) Depose() { s.depose() }

// Alive reports whether the server has been neither killed nor deposed.
func (s *Server) Alive() bool { return s.leaderCtx.Err() == nil }

// Done is closed when its loop has ended.
func (s *Server) Done() <-chan struct{} { return s.done }

var (
	errDead    = errors.New("the process is dead")
	errDeposed = errors.New("another member leads")
)

func (s *Server) checkNotKilled() error {
	if s.processCtx.Err() != nil {
		return errDead
	}
	return nil
}

// LeaderLoop implements reconcile.Leadership.
func (s *Server) LeaderLoop(ctx context.Context, f func(context.Context) error) error { return f(ctx) }

// VerifyLeader implements reconcile.Leadership.
func (s *Server) VerifyLeader(context.Context) error {
	if s.leaderCtx.Err() != nil {
		return errDeposed
	}
	return nil
}

// Do implements reconcile.Leadership.
func (s *Server) Do(ctx context.Context, caller *provisionrv1.Caller, _ string, c *raftlogv1.Command) (*provisionrv1.Version, error) {
	s.world.yieldFor(c)
	if err := s.VerifyLeader(ctx); err != nil {
		return nil, errs.New(errs.Unavailable, "cannot commit: %w", err)
	}
	if caller.GetKind() != "server" {
		s.world.t.Errorf("the loop calls as %v", caller)
	}
	return s.world.store.Read().Version(), s.world.Do(c)
}

// Ask implements reconcile.Agents.
func (s *Server) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	s.world.Yield("ask", id)
	if err := s.checkNotKilled(); err != nil {
		return nil, err
	}
	return s.world.Ask(ctx, id, ask)
}

// HasSession implements reconcile.Agents.
func (s *Server) HasSession(id string) bool { return s.world.HasSession(id) }

// MachineToken implements reconcile.Tokens.
func (s *Server) MachineToken(id string, attempt uint32) (string, error) {
	return token(id, attempt, "join"), nil
}

// BeaconToken implements reconcile.Tokens.
func (s *Server) BeaconToken(id string, attempt uint32) (string, error) {
	return token(id, attempt, "beacon"), nil
}

func token(parts ...any) string {
	sum := sha256.Sum256(fmt.Append(nil, parts...))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Seed returns the cluster's settings from which every machine's user-data is rendered.
func Seed() *provisionrv1.Seed {
	return &provisionrv1.Seed{
		CaPins: []string{base64.StdEncoding.EncodeToString(make([]byte, 32))}, ApiEndpoints: []string{"10.88.0.1:7443"},
		AgentEndpoints: []string{"10.88.0.1:7444"}, AgentSha256: map[string]string{"amd64": strings.Repeat("0", 64)},
	}
}

// wrapProvider wraps a provider so that its mutating calls fail once the server has been killed.
func (s *Server) wrapProvider(p provider.Provider) provider.Provider {
	m := killableProvider{p, provider.BalancerOf(p), s}
	if groups, ok := p.(provider.FirewallGroups); ok {
		return killableFirewallProvider{m, groups}
	}
	return m
}

type killableProvider struct {
	provider.Provider
	provider.Balancer
	s *Server
}

func (m killableProvider) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	if err := m.s.checkNotKilled(); err != nil {
		return provider.Instance{}, err
	}
	return m.Provider.Launch(ctx, r)
}

func (m killableProvider) Terminate(ctx context.Context, machineID, providerID string) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return m.Provider.Terminate(ctx, machineID, providerID)
}

func (m killableProvider) Restart(ctx context.Context, machineID, providerID string) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return m.Provider.Restart(ctx, machineID, providerID)
}

func (m killableProvider) Start(ctx context.Context, machineID, providerID string) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return provider.Start(ctx, m.Provider, machineID, providerID)
}

func (m killableProvider) Prune(ctx context.Context, machineID, keep string) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return m.Provider.Prune(ctx, machineID, keep)
}

func (m killableProvider) Maintain(ctx context.Context) error {
	if maintainer, ok := m.Provider.(provider.Maintainer); ok && m.s.checkNotKilled() == nil {
		return maintainer.Maintain(ctx)
	}
	return nil
}

func (m killableProvider) Account(ctx context.Context) (string, error) {
	return provider.AccountOf(ctx, m.Provider)
}

func (m killableProvider) KeptDisks(ctx context.Context, slot string) ([]*provisionrv1.KeptDisk, error) {
	return provider.KeptDisks(ctx, m.Provider, slot)
}

func (m killableProvider) GrowKeptDisk(ctx context.Context, id string, gib uint32) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return m.Provider.(provider.DiskKeeper).GrowKeptDisk(ctx, id, gib)
}

// DeleteKeptDisk fails, because only users may delete kept disks.
func (m killableProvider) DeleteKeptDisk(context.Context, string) error {
	return provider.Errorf(provider.Invalid, "the control loop deletes no disk that is kept")
}

type killableFirewallProvider struct {
	killableProvider
	groups provider.FirewallGroups
}

func (m killableFirewallProvider) EnsureFirewall(ctx context.Context, f provider.Firewall) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return m.groups.EnsureFirewall(ctx, f)
}

func (m killableFirewallProvider) PlanFirewall(ctx context.Context, f provider.Firewall) (provider.FirewallPlan, error) {
	return m.groups.PlanFirewall(ctx, f)
}

func (m killableFirewallProvider) Firewalls(ctx context.Context) ([]string, error) {
	return m.groups.Firewalls(ctx)
}

func (m killableFirewallProvider) DeleteFirewall(ctx context.Context, pool string) error {
	if err := m.s.checkNotKilled(); err != nil {
		return err
	}
	return m.groups.DeleteFirewall(ctx, pool)
}

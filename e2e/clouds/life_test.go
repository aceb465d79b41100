package clouds

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/memnet"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// The names of the pool, of the provider where it starts, and of the provider that it may move to.
const pool, home, abroad = "web", "cloud", "abroad"

// starter starts a vendor's server for a seed.
type starter = func(*testing.T, uint64) vendor

// runStats counts invariant violations and injected faults over many runs.
type runStats struct {
	mu                                 sync.Mutex
	leaked, doubled, wronglyTerminated int
	tally                              map[string]int
}

func (c *runStats) add(to *int, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*to += n
}

// faultConfig configures the faults that a run injects. The zero value injects none.
type faultConfig struct {
	// decide chooses the fault for a call, and happened is called with the fault that was injected. Either may be nil.
	decide   func(apiCall) (fault, *rand.Rand)
	happened func(apiCall, fault)
	// hook is called at every crash point of every server.
	hook func(l *testCluster, s *reconciletest.Server, point string)
	// pause is how long there is no leader after one is lost.
	pause func() time.Duration
}

// networked is a vendor without a default network.
type networked interface {
	network() *provisionrv1.NetworkSpec
}

// testCluster runs the real control loop, with one pool, against one or more fake clouds in virtual time. API calls pass through a
// proxy that injects faults. Around each call, the cluster checks that no instance is leaked, created twice, or terminated while it is
// still wanted.
type testCluster struct {
	*reconciletest.World
	t *testing.T
	// vendors contains the fake clouds by provider name. vendor is the cloud that the pool's manifest currently names.
	vendors map[string]vendor
	vendor  vendor
	stats   *runStats
	// whenStopped is the pool's safety.whenStopped: whether to start or replace a machine that is powered off.
	whenStopped string

	mu         sync.Mutex
	leader     *reconciletest.Server
	leaderLost chan struct{}
	terms      int
	// launchCalls counts the launch calls that came to the proxy.
	launchCalls int
}

// withCluster runs f with a new cluster on one fake cloud, in virtual time.
func withCluster(t *testing.T, seed uint64, start starter, trouble faultConfig, stats *runStats, f func(*testCluster)) {
	t.Helper()
	withClusterAt(t, seed, map[string]starter{home: start}, trouble, stats, f)
}

// withClusterAt is like withCluster, but with several providers.
func withClusterAt(t *testing.T, seed uint64, starts map[string]starter, trouble faultConfig, stats *runStats, f func(*testCluster)) {
	t.Helper()
	// The fake servers must be created inside the synctest bubble, but the callbacks that use them are configured before it.
	networks := map[string]*memnet.Network{}
	l := &testCluster{t: t, stats: stats, vendors: map[string]vendor{}}
	renew := func() map[string]provider.Provider {
		all := map[string]provider.Provider{}
		for name, v := range l.vendors {
			var err error
			if all[name], err = v.provider(networks[name].Client()); err != nil {
				t.Errorf("cannot make a provider: %v", err)
			}
		}
		return all
	}
	names := slices.Sorted(maps.Keys(starts))
	config := reconciletest.Config{
		NoAgents:  true, // They read the vendors, so they are started below, once those exist.
		Instances: func() []reconciletest.Instance { return toWorldInstances(l.instances()) }, Renew: renew, Tick: time.Second, Patience: 4 * time.Hour,
	}
	for _, name := range names {
		config.Objects = append(config.Objects, reconciletest.ProviderObject(name), reconciletest.NetworkObject(name, name, "", false))
	}
	reconciletest.Run(t, config, func(ctx context.Context, w *reconciletest.World) {
		ctx, cancel := context.WithCancel(ctx)
		l.World, l.leaderLost = w, make(chan struct{}, 1)
		var proxies []*proxy
		vendors := map[string]vendor{}
		for _, name := range names {
			v := starts[name](t, seed)
			if own, ok := v.(networked); ok {
				network := reconciletest.NetworkObject(name, name, "", false)
				network.GetNetwork().Spec = own.network()
				network.GetNetwork().Spec.Provider = name
				w.Apply(network)
			}
			p := l.proxyTo(v, seed, trouble)
			vendors[name], networks[name], proxies = v, memnet.Serve(p), append(proxies, p)
		}
		l.vendors, l.vendor = vendors, vendors[home]
		go w.RunAgents(ctx)
		var leading sync.WaitGroup
		defer func() {
			cancel()
			leading.Wait()
			for i, name := range names {
				proxies[i].inFlight.Wait()
				if err := networks[name].Close(); err != nil {
					t.Error(err)
				}
			}
		}()
		leading.Go(func() { l.lead(ctx, trouble) })
		f(l)
	})
}

func (l *testCluster) proxyTo(v vendor, seed uint64, trouble faultConfig) *proxy {
	p := &proxy{
		vendor: v, decide: trouble.decide, depose: l.depose, beforeCall: func(q apiCall) { l.checkTermination(v, q) },
		afterCall: l.checkNoDoubledSlot, history: map[string][]response{},
	}
	if p.decide == nil {
		p.decide = func(apiCall) (fault, *rand.Rand) { return noFault, rand.New(rand.NewPCG(seed, 0)) }
	}
	p.happened = func(q apiCall, what fault) {
		l.countLaunchCall(q)
		if trouble.happened != nil {
			trouble.happened(q, what)
		}
	}
	return p
}

// countLaunchCall counts the launch calls.
func (l *testCluster) countLaunchCall(q apiCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q.kind == launchCall {
		l.launchCalls++
	}
}

// awaitLaunchCall waits until the next launch call reaches the proxy, or until patience has passed.
func (l *testCluster) awaitLaunchCall(patience time.Duration) {
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.launchCalls
	}
	for before, start := count(), time.Now(); count() == before && time.Since(start) < patience; {
		time.Sleep(100 * time.Millisecond)
	}
}

// instances returns the instances of all fake clouds.
func (l *testCluster) instances() (all []instance) {
	for _, v := range l.vendors {
		all = append(all, v.instances()...)
	}
	return all
}

// remainingResources lists the resources that exist at all vendors but except, which may be nil.
func (l *testCluster) remainingResources(except vendor) (all []string) {
	for _, v := range l.vendors {
		if v == except {
			continue
		}
		for _, i := range v.instances() {
			all = append(all, i.id+" of machine "+i.machine)
		}
		for name := range v.poolsWithFirewall() {
			all = append(all, "the group of "+name)
		}
		all = append(all, v.unattachedResources()...)
	}
	return all
}

func toWorldInstances(instances []instance) (all []reconciletest.Instance) {
	for _, i := range instances {
		all = append(all, reconciletest.Instance{MachineID: i.machine, ProviderID: i.id, Slot: i.slot, Running: i.running})
	}
	return all
}

// lead starts a new leader whenever the previous one is killed or deposed, until ctx ends.
func (l *testCluster) lead(ctx context.Context, trouble faultConfig) {
	var all []*reconciletest.Server
	for ctx.Err() == nil {
		s := l.Start(ctx, func(s *reconciletest.Server, point string) {
			if trouble.hook != nil {
				trouble.hook(l, s, point)
			}
		})
		all = append(all, s)
		l.mu.Lock()
		l.leader = s
		l.terms++
		l.mu.Unlock()
		for s.Alive() {
			select {
			case <-ctx.Done():
			case <-l.leaderLost:
			}
		}
		if trouble.pause != nil && ctx.Err() == nil {
			time.Sleep(trouble.pause())
		}
	}
	for _, s := range all {
		<-s.Done()
	}
}

// stopLeader kills or deposes a leader.
func (l *testCluster) stopLeader(s *reconciletest.Server, killed bool) {
	if killed {
		s.Kill()
	} else {
		s.Depose()
	}
	select {
	case l.leaderLost <- struct{}{}:
	default:
	}
}

func (l *testCluster) depose() {
	l.mu.Lock()
	s := l.leader
	l.mu.Unlock()
	if s != nil {
		l.stopLeader(s, false)
	}
}

// checkTermination runs before a call takes effect, and checks that it terminates only machines that are in the phase terminating.
func (l *testCluster) checkTermination(v vendor, q apiCall) {
	for _, i := range v.instances() {
		if !i.live || !slices.Contains(q.terminates, i.id) {
			continue
		}
		m := l.Read().Machine(i.machine)
		switch phase := m.GetStatus().GetPhase(); {
		case m == nil || phase == provisionrv1.Phase_PHASE_GONE:
			l.stats.add(&l.stats.leaked, 1)
			l.t.Errorf("%s of machine %s outlived its record until it was found as an orphan", i.id, i.machine)
		case phase != provisionrv1.Phase_PHASE_TERMINATING:
			l.stats.add(&l.stats.wronglyTerminated, 1)
			l.t.Errorf("%s of machine %s is terminated, which is %s:\n%s", i.id, i.machine, state.PhaseName(phase), l.Describe())
		}
	}
}

// checkNoDoubledSlot runs after a call has taken effect, and checks that no slot has two live instances, except during a move.
func (l *testCluster) checkNoDoubledSlot(q apiCall) {
	if q.kind != launchCall {
		return
	}
	slots, s := map[string]string{}, l.Read()
	for _, i := range l.instances() {
		phase := s.Machine(i.machine).GetStatus().GetPhase()
		leaves := phase == provisionrv1.Phase_PHASE_DRAINING || phase == provisionrv1.Phase_PHASE_TERMINATING
		// During a move between clouds, the departing machine and its designated replacement (the heir) may overlap.
		if !i.live || len(l.vendors) > 1 && (leaves || s.Slot(i.slot).GetHeir() == i.machine) {
			continue
		}
		if other, twice := slots[i.slot]; twice {
			l.stats.add(&l.stats.doubled, 1)
			l.t.Errorf("slot %s is doubled: %s and %s live:\n%s", i.slot, other, i.id, l.Describe())
		}
		slots[i.slot] = i.id
	}
}

// applyPool applies the pool with n machines.
func (l *testCluster) applyPool(n uint32, changes ...func(*provisionrv1.PoolSpec)) {
	spec := &provisionrv1.PoolSpec{
		Size: n, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Provider: home,
		Safety: &provisionrv1.Safety{SilentAfter: durationpb.New(20 * time.Second), WhenStopped: l.whenStopped},
	}
	for _, change := range changes {
		change(spec)
	}
	l.Apply(&provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: &provisionrv1.Pool{
		ApiVersion: "provisionr/v1", Kind: "Pool", Metadata: &provisionrv1.Metadata{Name: pool}, Spec: spec,
	}}})
}

// awaitStable waits until the pool has n ready machines, which are those in the cloud, one to one.
func (l *testCluster) awaitStable(n int) {
	l.t.Helper()
	l.Until("the pool is at rest", func(s *state.Snapshot) bool {
		all := l.vendor.instances()
		if !l.PoolReady(pool, n)(s) || len(all) != n {
			return false
		}
		for _, i := range all {
			status := s.Machine(i.machine).GetStatus()
			if !i.live || status.GetPhase() != provisionrv1.Phase_PHASE_READY || status.GetProviderId() != i.id {
				return false
			}
		}
		return true
	})
	l.checkCreatedOnce()
	if groups := l.vendor.poolsWithFirewall(); groups != nil && (len(groups) != 1 || !groups[pool]) {
		l.t.Errorf("the groups are those of %v", slices.Collect(maps.Keys(groups)))
	}
}

// checkCreatedOnce checks that no machine was ever made twice.
func (l *testCluster) checkCreatedOnce() {
	l.t.Helper()
	for _, v := range l.vendors {
		for machine, n := range v.launchCounts() {
			if n > 1 {
				l.stats.add(&l.stats.doubled, n-1)
				l.t.Errorf("machine %s was made %d times", machine, n)
			}
		}
	}
}

// deleteAndCheckLeaks deletes the pool, waits long enough for delayed calls to arrive, and checks that nothing is left in the cloud.
func (l *testCluster) deleteAndCheckLeaks() {
	l.t.Helper()
	if l.Read().Pool(pool).GetMetadata().GetDeleted() == nil {
		l.Remove("pools", pool)
	}
	l.Until("all is gone", func(s *state.Snapshot) bool {
		return s.Pool(pool) == nil && len(l.remainingResources(nil)) == 0
	})
	wait := 12 * time.Minute
	if !depth.Full() {
		wait = maxCallDelay + time.Minute // Every delayed call has arrived by then.
	}
	time.Sleep(wait)
	for _, what := range l.remainingResources(nil) {
		l.stats.add(&l.stats.leaked, 1)
		l.t.Errorf("%s is left", what)
	}
	for m := range l.Read().Machines() {
		if m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE {
			l.t.Errorf("a record is left:\n%s", l.Describe())
		}
	}
	l.checkCreatedOnce()
}

// killOne stops a random running instance, if there is one, directly at the cloud.
func (l *testCluster) killOne(rng *rand.Rand) {
	all := slices.DeleteFunc(l.vendor.instances(), func(i instance) bool { return !i.running })
	if len(all) > 0 {
		slices.SortFunc(all, func(a, b instance) int { return strings.Compare(a.slot+a.id, b.slot+b.id) })
		l.vendor.kill(l.t, all[rng.IntN(len(all))])
	}
}

//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// leaderRound is the round in which the leader is killed. The servers' resource usage is sampled in later rounds, and minRounds
	// allows for two samples.
	leaderRound = 1
	minRounds   = leaderRound + 3
	// minDayPool is the smallest pool that still has healthy machines while others are dead or scaled away.
	minDayPool = 20
)

// busyDay is the scenario "day": every minute, a round of rollouts, resizes and machine deaths runs while the API, DNS and console are
// measured. Even-numbered pools get the rollouts and odd ones the resizes, so that an apply does not undo a resize.
type busyDay struct {
	*fleet
	names *dnsChecker
	usage usage
	// victims queues the slots to kill. They are in the even pools, because a resize would remove a dead machine first.
	victims chan slot

	mu sync.Mutex
	// detectionTimes maps the ID of each killed machine to the time that the servers took to mark it unreachable.
	detectionTimes map[string]time.Duration
}

func (f *fleet) day(ctx context.Context) error {
	if err := f.growCluster(ctx); err != nil {
		return err
	}
	d := &busyDay{fleet: f, names: newDNSChecker(f), usage: usage{}, detectionTimes: map[string]time.Duration{}}
	victims := slices.DeleteFunc(f.slots(), func(s slot) bool { return s.pool%2 == 1 })
	d.victims = make(chan slot, len(victims))
	for _, n := range rand.New(rand.NewPCG(1, 1)).Perm(len(victims)) {
		d.victims <- victims[n]
	}
	unreachable, err := f.followUnreachable(ctx)
	if err != nil {
		return err
	}
	var pages probes
	began := time.Now()
	stop := background(ctx, d.names.run, func(ctx context.Context) { pages = f.browse(ctx) })
	p, err := f.probing(ctx, d.runRounds)
	stop()
	marked, readErr := unreachable()
	// Print these figures even after an error, when they matter most.
	d.names.print()
	f.printProbes("day", p)
	f.print("day_console_pages", float64(len(pages.latencies)), "pages", noGoal)
	f.print("day_console_p99", pages.p99(), "ms", noGoal)
	f.print("day_console_failures", float64(pages.failures), "pages", noGoal)
	if err := errors.Join(err, readErr); err != nil {
		return err
	}
	var slowest time.Duration
	for id, after := range d.detectionTimes {
		delete(marked, id)
		slowest = max(slowest, after)
	}
	f.print("day_time", time.Since(began).Seconds(), "s", noGoal)
	f.print("day_healthy_unreachable", float64(len(marked)), "machines", 0)
	f.print("day_died", float64(len(d.detectionTimes)), "machines", noGoal)
	f.print("day_deaths_noticed_within", slowest.Seconds(), "s", noGoal)
	d.usage.print(f.results, f.minute)
	return nil
}

// runRounds runs all rounds, and waits until every machine is present and verified again. Rollouts, resizes, machine deaths and the
// leader's failure each run in their own goroutine.
func (d *busyDay) runRounds(ctx context.Context) error {
	group, working := errgroup.WithContext(ctx)
	deaths := func(ctx context.Context, _ int) error {
		for range max(1, d.size/1000) {
			group.Go(func() error { return d.killAndReplace(ctx) })
		}
		return nil
	}
	began := time.Now()
	for _, step := range []func(context.Context, int) error{d.rollOut, d.resize, deaths, d.killLeaderOrSample} {
		group.Go(func() error {
			for round := range d.rounds {
				if err := step(working, round); err != nil {
					return err
				}
				if err := sleep(working, time.Until(began.Add(time.Duration(round+1)*d.minute))); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return d.awaitProven(ctx)
}

// poolsOf returns the pools to change in a round: a tenth of all pools, rotating through the even (parity 0) or odd (parity 1) numbers.
// With 20 pools and parity 0, round 0 gets pools 0 and 2, and round 1 gets 4 and 6.
func (d *busyDay) poolsOf(round, parity int) (pools []int) {
	count := max(1, d.pools/10)
	for n := range count {
		pools = append(pools, (round*count+n)%(d.pools/2)*2+parity)
	}
	return pools
}

func (d *busyDay) rollOut(ctx context.Context, round int) error {
	source := fmt.Sprint(plainFile("d"), round)
	return forEach(ctx, d.poolsOf(round, 0), func(ctx context.Context, pool int) error {
		manifest := fmt.Sprintf(poolManifest, poolName(pool), d.poolSizes[pool], managedFile, source)
		return retry(ctx, time.Second, func() error { return d.applyManifest(ctx, manifest) })
	})
}

func (d *busyDay) scaledDownSize(pool int) int { return d.poolSizes[pool] - d.poolSizes[pool]/20 }

// resize scales pools down, and up again as soon as the machines have left.
func (d *busyDay) resize(ctx context.Context, round int) error {
	return forEach(ctx, d.poolsOf(round, 1), func(ctx context.Context, pool int) error {
		var changed []slot
		for index := d.scaledDownSize(pool) + 1; index <= d.poolSizes[pool]; index++ {
			changed = append(changed, slot{pool, index})
			d.names.ignore(slot{pool, index})
		}
		scale := func(size int, then func(context.Context, slot) error) error {
			if err := retry(ctx, time.Second, func() error { return d.scale(ctx, pool, size) }); err != nil {
				return err
			}
			return forEach(ctx, changed, then)
		}
		if err := scale(d.scaledDownSize(pool), d.names.awaitGone); err != nil {
			return err
		}
		return scale(d.poolSizes[pool], d.refill)
	})
}

// killAndReplace kills the next victim, waits until it is marked unreachable, and replaces it. The benchmark acts as the operator,
// because the static provider cannot replace machines itself.
func (d *busyDay) killAndReplace(ctx context.Context) error {
	var s slot
	select {
	case s = <-d.victims:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { d.victims <- s }()
	d.names.ignore(s)
	if err := d.childOf(s).Call("Agents.Kill", s.String(), nil); err != nil {
		return err
	}
	died := time.Now()
	id, err := d.awaitPhase(ctx, s, provisionrv1.Phase_PHASE_UNREACHABLE)
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.detectionTimes[id] = time.Since(died)
	d.mu.Unlock()
	if err := retry(ctx, time.Second, func() error { return d.delete(ctx, s) }); err != nil {
		return err
	}
	return d.refill(ctx, s)
}

// refill adopts a new machine into an empty slot. Once the machine is ready, the DNS checker expects its name to resolve.
func (d *busyDay) refill(ctx context.Context, s slot) error {
	// Wait until the slot expects a machine, because each premature attempt to adopt would add a record to the audit trail.
	if _, err := d.awaitPhase(ctx, s, provisionrv1.Phase_PHASE_BOOTING); err != nil {
		return err
	}
	if err := d.adopt(ctx, s); err != nil {
		return err
	}
	if _, err := d.awaitPhase(ctx, s, provisionrv1.Phase_PHASE_READY); err != nil {
		return err
	}
	d.names.expect(s)
	return nil
}

func (f *fleet) awaitPhase(ctx context.Context, s slot, want provisionrv1.Phase) (id string, err error) {
	err = retry(ctx, time.Second, func() error {
		m, err := f.server.api.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: s.String()})
		if got := m.GetStatus().GetPhase(); err == nil && got != want {
			return fmt.Errorf("%s is in %v, not yet in %v", s, got, want)
		}
		id = m.GetMetadata().GetName()
		return err
	})
	return id, err
}

// killLeaderOrSample kills the leader amid one round's changes, for half a minute. In later rounds it samples the servers.
func (d *busyDay) killLeaderOrSample(ctx context.Context, round int) error {
	progress("  minute %d of %d", round+1, d.rounds)
	switch {
	case round < leaderRound:
		return nil
	case round > leaderRound:
		prefix := fmt.Sprintf("%s-day-heap-%03d", d.label, round+1)
		return d.usage.sample(ctx, d.servers(), filepath.Join(cmp.Or(d.profiles, d.serverDir), prefix))
	}
	if _, err := d.killLeader(ctx); err != nil {
		return err
	}
	if err := sleep(ctx, d.minute/2); err != nil {
		return err
	}
	return d.startKilled(ctx)
}

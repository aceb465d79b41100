//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/machine/roster"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The scenarios in this file change one machine. In a large fleet that may take less CPU than the server uses while idle, so idle
// periods are measured too and subtracted.

const (
	// idleSamples is how many idle periods a single change is compared with.
	idleSamples = 3
	// reportWindow covers a report's batch, its commit and the passes of the control loop and the hub that follow.
	reportWindow = 250 * time.Millisecond
	// The scenario "report" takes samples until the cost is known within 20%, but at least minReports and at most maxReports.
	minReports, maxReports = 40, 200
)

func (f *fleet) add(ctx context.Context) error {
	return f.grow(ctx, "add", oneMachineGoals())
}

func (f *fleet) replace(ctx context.Context) error {
	s := slot{0, f.poolSizes[0]/2 + 1}
	return f.changeOne(ctx, "replace", oneMachineGoals(), s, func(ctx context.Context) error { return f.delete(ctx, s) })
}

func oneMachineGoals() goals {
	return goals{seconds: noGoal, commands: 50, converged: 10, bytesToEach: 200, cpuMilliseconds: 300}
}

// grow adds a machine to the first pool.
func (f *fleet) grow(ctx context.Context, name string, g goals) error {
	added := slot{0, f.poolSizes[0] + 1}
	return f.changeOne(ctx, name, g, added, func(ctx context.Context) error {
		err := f.scale(ctx, 0, added.index)
		if err == nil {
			f.poolSizes[0]++
		}
		return err
	})
}

// changeOne measures a request after which a slot of the first pool needs a machine, until all its peers know that it is ready. Most of
// them learn that in a batch, whose whole cost is charged to this one change.
func (f *fleet) changeOne(ctx context.Context, name string, g goals, s slot, request func(context.Context) error) error {
	var lastHeard time.Time
	var untilProven, cpuUntilProven time.Duration
	c, err := f.measure(ctx, func(ctx context.Context) error {
		began, cpuBefore := time.Now(), f.server.cpu()
		if err := request(ctx); err != nil {
			return err
		}
		id, userData, err := f.claim(ctx, s)
		if err != nil {
			return err
		}
		if err := f.callChildren("Agents.Expect", Peer{Pool: poolName(s.pool), Index: uint32(s.index), ID: id}); err != nil {
			return err
		}
		if err := f.boot(ctx, s, userData); err != nil {
			return err
		}
		if err := f.awaitPool(ctx, s.pool); err != nil {
			return err
		}
		untilProven, cpuUntilProven = time.Since(began), f.server.cpu()-cpuBefore
		lastHeard, err = f.awaitHeard(ctx, s)
		return err
	})
	if err != nil {
		return err
	}
	m, err := f.server.api.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: s.String()})
	if err != nil {
		return err
	}
	own := c.slots[s.String()]
	delete(c.slots, s.String())
	// What goes to other pools is charged to the peers too: a mean over all machines would hide their share.
	peers := max(1, f.poolSizes[0]-1)
	f.printCost(name, c, g, peers)
	f.print(name+"_to_the_new_agent", float64(own.Data), "bytes", noGoal)
	f.print(name+"_agents_cpu_per_peer", milliseconds(c.agentsCPU)/float64(peers), "ms", noGoal)
	f.print(name+"_proven_after", untilProven.Seconds(), "s", noGoal)
	f.print(name+"_server_cpu_until_proven", milliseconds(cpuUntilProven), "ms", noGoal)
	lag := lastHeard.Sub(m.GetStatus().GetSince().AsTime())
	f.print(name+"_reaches_last_agent_after", lag.Seconds(), "s", roster.BatchDelay(f.size).Seconds()+2)
	beyond, err := f.beyondIdle(ctx, c)
	if err == nil {
		f.printEstimate(name, beyond, g.cpuMilliseconds)
	}
	return err
}

// changeMembers is [fleet.change] for work that adds machines. Its cost includes the last batch of names, but its time does not.
func (f *fleet) changeMembers(ctx context.Context, begin func(context.Context) error) (*cost, error) {
	var untilProven time.Duration
	c, err := f.measure(ctx, func(ctx context.Context) error {
		began := time.Now()
		if err := begin(ctx); err != nil {
			return err
		}
		if err := f.awaitProven(ctx); err != nil {
			return err
		}
		untilProven = time.Since(began)
		return f.awaitNames(ctx)
	})
	if err == nil {
		c.wall = untilProven
	}
	return c, err
}

// awaitNames waits until every machine knows that all machines of its pool are ready.
func (f *fleet) awaitNames(ctx context.Context) error {
	return until(ctx, pollAtLeast, func() error {
		for _, c := range f.children {
			if err := c.Call("Agents.KnowAllPeers", true, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitHeard waits until all machines of a slot's pool have seen the expected peer ready, and returns when the last did.
func (f *fleet) awaitHeard(ctx context.Context, of slot) (last time.Time, err error) {
	err = until(ctx, pollAtLeast, func() error {
		missing := f.poolSizes[of.pool]
		for _, c := range f.children {
			var h Heard
			if err := c.Call("Agents.Heard", true, &h); err != nil {
				return err
			}
			missing -= h.Machines
			if at := time.Unix(0, h.Last); at.After(last) {
				last = at
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d machines have not heard that %s is ready", missing, of)
		}
		return nil
	})
	return last, err
}

// beyondIdle returns the milliseconds of server CPU that work took beyond idle periods of its length, with as many probes.
func (f *fleet) beyondIdle(ctx context.Context, c *cost) (estimate, error) {
	var differences []float64
	for range idleSamples {
		before := f.server.cpu()
		_, err := f.probing(ctx, func(ctx context.Context) error { return sleep(ctx, c.wall) })
		if err := errors.Join(err, sleep(ctx, c.counted-c.wall), f.server.alive()); err != nil {
			return estimate{}, err
		}
		differences = append(differences, milliseconds(c.serverCPU-(f.server.cpu()-before)))
	}
	return estimate{slices.Min(differences), slices.Max(differences)}, nil
}

// report measures the server's CPU time for one agent report. It causes drift on one machine at a time, and subtracts the CPU time of
// an equally long idle window.
func (f *fleet) report(ctx context.Context) error {
	var differences []float64
	precise := func() bool {
		e := meanOf(differences)
		return e.low >= e.high*2/3 && e.resolved()
	}
	machines := f.slots()
	c, err := f.count(ctx, func(ctx context.Context) error {
		for n := 0; n < minReports || n < maxReports && !precise(); n++ {
			s, first := machines[n%len(machines)], f.server.cpu()
			late := sleep(ctx, reportWindow)
			second := f.server.cpu()
			if err := errors.Join(late, f.childOf(s).Call("Agents.Drift", s.String(), nil), sleep(ctx, reportWindow)); err != nil {
				return err
			}
			differences = append(differences, milliseconds((f.server.cpu()-second)-(second-first)))
		}
		return nil
	})
	if err != nil {
		return err
	}
	reports := float64(len(differences))
	if entries := c.counters["entries"]; entries < reports {
		return fmt.Errorf("%v reports made only %v entries", reports, entries)
	}
	f.print("report_count", reports, "reports", noGoal)
	f.printCounter("report", c, "plans", noGoal)
	// Work that the server puts off for longer than the window shows only in this figure.
	f.print("report_server_cpu_with_idle", math.Round(milliseconds(c.serverCPU))/reports, "ms", noGoal)
	f.printEstimate("report", meanOf(differences), 2)
	return nil
}

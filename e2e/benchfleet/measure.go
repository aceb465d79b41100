package main

import (
	"context"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	pollAtLeast = 100 * time.Millisecond
	// progressEvery is how often a long wait says what it waits for.
	progressEvery = 15 * time.Second
)

// cost is what a piece of work took.
type cost struct {
	// wall ends with the work. All other figures include what follows from it, until the cluster is quiet.
	wall, serverCPU, agentsCPU time.Duration
	// counters has the increase of the server's counters. An older server lacks some.
	counters map[string]float64
	received float64
	// converged has the slots that got a new desired state.
	converged map[string]bool
	latencies []time.Duration
}

// reading is the state of all counters at one time.
type reading struct {
	Counts
	at                   time.Time
	serverCPU, agentsCPU time.Duration
}

func (f *fleet) read() (reading, error) {
	r := reading{Counts: Counts{States: map[string]int64{}}, at: time.Now(), serverCPU: f.server.cpu()}
	for _, c := range f.children {
		var counts Counts
		r.agentsCPU += c.cpu()
		if err := c.Call("Agents.Count", true, &counts); err != nil {
			return r, fmt.Errorf("cannot reach a process of agents: %w", err)
		}
		r.Received += counts.Received
		maps.Copy(r.States, counts.States)
	}
	return r, nil
}

// count returns the cost of work. It asks the server nothing in between, so the cost of a scrape is not part of it.
func (f *fleet) count(ctx context.Context, work func(context.Context) error) (*cost, error) {
	metricsBefore, err := f.server.get(ctx, "/metrics")
	if err != nil {
		return nil, err
	}
	before, err := f.read()
	if err != nil {
		return nil, err
	}
	if err := work(ctx); err != nil {
		return nil, err
	}
	after, err := f.read()
	if err != nil {
		return nil, err
	}
	c := &cost{
		wall: after.at.Sub(before.at), serverCPU: after.serverCPU - before.serverCPU, agentsCPU: after.agentsCPU - before.agentsCPU,
		received: float64(after.Received - before.Received), counters: map[string]float64{}, converged: map[string]bool{},
	}
	for slot, states := range after.States {
		if states != before.States[slot] {
			c.converged[slot] = true
		}
	}
	metricsAfter, err := f.server.get(ctx, "/metrics")
	for name, metric := range map[string]string{"entries": "applied_index", "commands": "commands_total", "plans": "plans_total"} {
		first, _ := valueOf(metricsBefore, "provisionr_server_"+metric)
		if last, found := valueOf(metricsAfter, "provisionr_server_"+metric); found {
			c.counters[name] = last - first
		}
	}
	return c, err
}

// measure counts work and what follows from it, and probes the API during the work.
func (f *fleet) measure(ctx context.Context, work func(context.Context) error) (*cost, error) {
	var wall time.Duration
	var latencies []time.Duration
	c, err := f.count(ctx, func(ctx context.Context) error {
		began, done := time.Now(), make(chan struct{})
		var probing sync.WaitGroup
		probing.Go(func() { latencies = f.probe(ctx, done) })
		err := work(ctx)
		wall = time.Since(began)
		close(done)
		if probing.Wait(); err != nil {
			return err
		}
		return f.awaitQuiet(ctx)
	})
	if err != nil {
		return nil, err
	}
	c.wall, c.latencies = wall, latencies
	return c, nil
}

// probe gets one machine ten times a second until done, and returns the sorted latencies.
func (f *fleet) probe(ctx context.Context, done <-chan struct{}) (latencies []time.Duration) {
	for tick := time.Tick(pollAtLeast); ; {
		began := time.Now()
		// Before the first apply the answer is an error, which takes the same path.
		_, _ = f.server.api.Machines.GetMachine(ctx, &provisionrv1.GetMachineRequest{Name: slot{0, 1}.String()})
		latencies = append(latencies, time.Since(began))
		select {
		case <-tick:
		case <-done:
			slices.Sort(latencies)
			return latencies
		}
	}
}

// quietFor is how long a server may rest before it goes on with its work: the larger the fleet, the longer.
func (f *fleet) quietFor() time.Duration { return time.Second + time.Duration(f.size)*time.Millisecond }

// awaitQuiet waits until nothing has been written and no machine has got a new state for a while.
func (f *fleet) awaitQuiet(ctx context.Context) error {
	var index uint64
	var states map[string]int64
	for {
		cluster, err := f.server.api.Cluster.GetCluster(ctx, &provisionrv1.GetClusterRequest{})
		if err != nil {
			return err
		}
		now, err := f.read()
		if err != nil || cluster.GetVersion().GetIndex() == index && maps.Equal(now.States, states) {
			return err
		}
		index, states = cluster.GetVersion().GetIndex(), now.States
		if err := sleep(ctx, f.quietFor()); err != nil {
			return fmt.Errorf("the cluster does not come to rest: %w", err)
		}
	}
}

// goals are the limits of a scenario's counts.
type goals struct{ commands, plans, converged, bytesToEach float64 }

func noGoals() goals { return goals{noGoal, noGoal, noGoal, noGoal} }

// printCost prints the figures that all scenarios have.
func (f *fleet) printCost(name string, c *cost, g goals) {
	f.cpu[name] = c.serverCPU.Seconds()
	f.print(name+"_time", c.wall.Seconds(), "s", noGoal)
	f.print(name+"_server_cpu", c.serverCPU.Seconds(), "s", noGoal)
	f.printCounter(name, c, "entries", noGoal)
	f.printCounter(name, c, "commands", g.commands)
	f.printCounter(name, c, "plans", g.plans)
	f.print(name+"_converged", float64(len(c.converged)), "machines", g.converged)
	f.print(name+"_to_each_agent", math.Round(c.received/float64(f.size)), "bytes", g.bytesToEach)
	f.printLatency(name, c)
}

func (f *fleet) printLatency(name string, c *cost) {
	f.print(name+"_api_p99", milliseconds(c.latencies[len(c.latencies)*99/100]), "ms", 100)
}

func (f *fleet) printCounter(name string, c *cost, counter string, goal float64) {
	if value, ok := c.counters[counter]; ok {
		f.print(name+"_"+counter, value, counter, goal)
	}
}

// play runs a scenario. For profiles it samples the CPU meanwhile, in parts, because the duration is not known beforehand.
func (f *fleet) play(ctx context.Context, s scenario) error {
	if f.unfinished {
		if err := f.awaitQuiet(ctx); err != nil {
			return err
		}
	}
	sampling, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	if f.profiles != "" && s.profiled {
		sampler.Go(func() {
			for part, tick := 1, time.Tick(2*time.Second); sampling.Err() == nil; part++ {
				file := filepath.Join(f.profiles, fmt.Sprintf("%s-%s-%03d.pprof", f.label, s.name, part))
				f.server.profile(ctx, "cpu", file, "--duration", "2s")
				<-tick
			}
		})
	}
	err := s.run(f, ctx)
	stop()
	sampler.Wait()
	f.unfinished = err != nil
	return err
}

// until repeats try until it succeeds. The pauses grow to a tenth of the time so far, so that asking adds little to the server's work.
func until(ctx context.Context, try func() error) error {
	began, told := time.Now(), time.Now()
	for {
		err := try()
		if err == nil {
			return nil
		}
		if time.Since(told) > progressEvery {
			told = time.Now()
			progress("  %v", err)
		}
		if late := sleep(ctx, max(pollAtLeast, time.Since(began)/10)); late != nil {
			return fmt.Errorf("%w: %w", late, err)
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

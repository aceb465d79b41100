package main

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/simulated"
	"github.com/provisionr/provisionr/agent/watch"
)

// Agents runs the machines of one child, by slot.
type Agents struct {
	received atomic.Int64

	mu       sync.Mutex
	machines map[string]*machine
}

// Boot describes a machine to start.
type Boot struct{ Slot, UserData, Dir string }

// Counts are taken at the agents, so that they are the same for any version of the server.
type Counts struct {
	// Received is the number of bytes so far, with TLS and keepalives.
	Received int64
	// States has how many desired states the machine of each slot has converged to.
	States map[string]int64
}

// Boot starts a machine, and stops the slot's previous one.
func (a *Agents) Boot(b Boot, _ *bool) error {
	ctx, halt := context.WithCancel(context.Background())
	m := &machine{halt: halt, drift: make(chan struct{}, 1)}
	a.mu.Lock()
	defer a.mu.Unlock()
	if previous := a.machines[b.Slot]; previous != nil {
		previous.halt()
	}
	a.machines[b.Slot] = m
	supervise := func(ctx context.Context, c agent.Config) error {
		c.Parts.Dialer = a.dial
		return simulated.RunAgent(ctx, m.observed(c))
	}
	go func() {
		err := simulated.Run(ctx, simulated.Machine{UserData: []byte(b.UserData), Dir: b.Dir, Version: "bench", Supervise: supervise})
		if err != nil {
			progress("the agent of %s has ended: %v", b.Slot, err)
		}
	}()
	return nil
}

// Drift deletes the managed file of a slot's machine, whose agent repairs and reports it.
func (a *Agents) Drift(slot string, _ *bool) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case a.machines[slot].drift <- struct{}{}:
		return nil
	default:
		return fmt.Errorf("the agent of %s does not watch its files", slot)
	}
}

// Count returns the counts.
func (a *Agents) Count(_ bool, c *Counts) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	c.Received, c.States = a.received.Load(), map[string]int64{}
	for slot, m := range a.machines {
		c.States[slot] = m.states.Load()
	}
	return nil
}

func (a *Agents) dial(ctx context.Context, endpoint string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", endpoint)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, &a.received}, nil
}

type countedConn struct {
	net.Conn
	received *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

type machine struct {
	halt   func()
	drift  chan struct{}
	states atomic.Int64
}

// observed returns the configuration of an agent that counts its states and can be made to drift.
func (m *machine) observed(c agent.Config) agent.Config {
	resources := c.Parts.Resources
	c.Parts.Resources = func(s *desired.State, h *host.Host) []converge.Resource {
		m.states.Add(1)
		return resources(s, h)
	}
	c.Parts.Watcher = func(touch func(...converge.Trigger), _ func()) (agent.Watcher, error) {
		return drifter{c.Host, m.drift, touch}, nil
	}
	return c
}

// drifter stands in for inotify, of which a host has too few instances: it knows of the drift because it causes it.
type drifter struct {
	host  *host.Host
	drift <-chan struct{}
	touch func(...converge.Trigger)
}

func (drifter) Set([]converge.Trigger) {}

func (drifter) Status() []watch.Status { return nil }

func (d drifter) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.drift:
		}
		if err := d.host.Remove(managedFile); err != nil {
			return err
		}
		d.touch(converge.Trigger{Kind: converge.OnFile, Name: managedFile})
	}
}

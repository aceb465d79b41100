//go:build simulation

package simulation

import (
	"context"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/simulated"
	"github.com/provisionr/provisionr/internal/machine/interruption"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// downtime is how long a restart of the service, or a workflow's command, takes.
const downtime = 8 * time.Second

// machine is the actual state of a simulated instance, independent of the servers' records. It runs the real agent with a fake service,
// and reports a violation if the servers terminate or restart it without cause, or interrupt too many machines of a pool at once.
type machine struct {
	*simulation
	sim.Machine
	cloud *sim.Cloud
	// votes is set while it runs the service of quorumPool.
	votes bool
	// destroyed is set if a fault has deleted it.
	destroyed bool
	// root is the directory that holds its files.
	root string
	// version is the one that its service runs.
	version string
	// commands is the set of workflow commands that the machine has started, to detect a repeated one.
	commands  map[string]bool
	killAgent func()
}

// boot runs an instance's agent until the instance is terminated, and then checks that the termination was justified.
func (w *simulation) boot(ctx context.Context, cloud *sim.Cloud, instance sim.Machine) error {
	m, id := &machine{simulation: w, Machine: instance, cloud: cloud, commands: map[string]bool{}, killAgent: func() {}}, instance.Request.GetMachineId()
	if launches := cloud.Launched(id); launches != 1 {
		w.violation("machine %s was launched %d times", id, launches)
	}
	w.machines[id] = m
	defer delete(w.machines, id)
	context.AfterFunc(ctx, func() { m.setVoting(false) })
	go m.obeyRestarts(ctx)
	err := simulated.Run(ctx, simulated.Machine{
		UserData: instance.UserData, Version: "simulated", Supervise: m.supervise, Logger: w.log.With("at", instance.Request.GetSlot(), "machine", id),
	})
	if instance.Request.GetPool() == steadyPool && w.t.Context().Err() == nil {
		w.violation("%s was terminated although nothing was wrong with it", instance.Request.GetSlot())
	}
	reason := w.state().Machine(id).GetStatus().GetReason()
	deletedBecauseStopped := strings.Contains(reason, "could not be started") || strings.Contains(reason, "the instance is not running")
	if deletedBecauseStopped && !m.destroyed && state.Served(w.state().Machine(id)) {
		w.violation("%s was lost although it could be started: %s", instance.Request.GetSlot(), reason)
	}
	return err
}

// obeyRestarts ends the agent whenever the provider restarts the machine.
func (m *machine) obeyRestarts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.Restarted:
		}
		if m.Request.GetPool() == steadyPool {
			m.violation("%s was restarted although nothing was wrong with it", m.Request.GetSlot())
		}
		m.counts["restarts through the provider"]++
		m.killAgent()
	}
}

// supervise restarts the agent as systemd does.
func (m *machine) supervise(ctx context.Context, c agent.Config) error {
	resources := c.Parts.Resources
	m.root, c.Parts.Commands = c.Host.Root, m
	// The facts never change, and collecting them at every run would be a quarter of an idle agent's cost.
	facts := c.Parts.Facts(c.Host)
	c.Parts.Facts = func(*host.Host) *agentv1.Facts { return proto.CloneOf(facts) }
	c.Parts.Resources = func(s *desired.State, h *host.Host) []converge.Resource {
		all := append(resources(s, h), service{m, string(s.Pool.GetFiles()[0].GetContent())})
		if m.Request.GetPool() == quorumPool {
			all = append(all, membership{m, s.Pool.GetServices()[0].GetRunning()})
		}
		return all
	}
	for sleep(ctx, 2*time.Second) {
		if m.Off() {
			continue
		}
		process := m.net.attach(m.Address)
		life, cancel := context.WithCancel(ctx)
		kill := func() { process.kill(); cancel() }
		m.killAgent = kill
		c.Parts.Dialer = process.dial
		c.Logger.Info("the agent has ended", "error", simulated.RunAgent(life, c))
		kill()
	}
	return nil
}

// interrupt takes the machine out of service for a while, and checks that this does not exceed its pool's maxUnavailable.
func (m *machine) interrupt(ctx context.Context, why string) error {
	p, slot := m.pools[m.Request.GetPool()], m.Request.GetSlot()
	m.log.Info("interrupted", "at", slot, "why", why)
	m.counts["interruptions"]++
	p.interrupted[m]++
	down := map[string]bool{}
	for other := range p.interrupted {
		// A machine that the operator has scaled away is no longer part of the pool.
		if !strings.HasPrefix(m.state().Machine(other.Request.GetMachineId()).GetStatus().GetReason(), "the pool was scaled") {
			down[other.Request.GetSlot()] = true
		}
	}
	// A degraded machine already counts as unavailable, so its repair may exceed the budget.
	if len(down) > p.budget && !m.degraded() {
		m.violation("%v are interrupted at once; the budget is %d", down, p.budget)
	}
	sleep(ctx, downtime)
	if p.interrupted[m]--; p.interrupted[m] == 0 {
		delete(p.interrupted, m)
	}
	return ctx.Err()
}

func (m *machine) degraded() bool {
	return m.state().Machine(m.Request.GetMachineId()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DEGRADED
}

// Stream runs a workflow's command, whose arguments are unique to the run.
func (m *machine) Stream(ctx context.Context, c host.Command, _, _ io.Writer) (int, error) {
	command := c.Path + " " + strings.Join(c.Args, " ")
	if m.commands[command] {
		m.violation("%s ran %q twice", m.Request.GetSlot(), command)
	}
	m.commands[command] = true
	m.counts["commands"]++
	return 0, m.interrupt(ctx, command)
}

// service is a resource that needs a restart for each new version.
type service struct {
	*machine
	wanted string
}

func (service) Name() string { return "service/app" }

func (service) Traits() converge.Traits { return converge.Traits{} }

func (s service) Check(context.Context) (diff converge.Change, _ error) {
	if s.version != s.wanted {
		diff.Diff = "app is not at " + s.wanted
		diff.Interruptions = s.interruptions
	}
	return diff, nil
}

func (s service) interruptions(context.Context) (interruption.List, error) {
	if s.version == "" {
		return nil, nil
	}
	return interruption.Restart([]string{"app"}, ""), nil
}

func (s service) Apply(ctx context.Context) error {
	// Restarting a machine that has never been ready affects no clients, so it is not counted as an interruption.
	if state.Served(s.state().Machine(s.Request.GetMachineId())) {
		if err := s.interrupt(ctx, "restart for "+s.wanted); err != nil {
			return err
		}
	}
	s.version = s.wanted
	return nil
}

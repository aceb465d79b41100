package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type scenario struct {
	name string
	run  func(*fleet, context.Context) error
	// profiled is false where a profile of the server's CPU would show nothing, or be cut off.
	profiled bool
}

// scenarios are in the order in which they run. The template is last, because it makes every later change dearer.
func scenarios() []scenario {
	return []scenario{
		{"bare", (*fleet).bare, false},
		{"apply", (*fleet).apply, true},
		{"add", (*fleet).add, true},
		{"replace", (*fleet).replace, true},
		{"file", (*fleet).file, true},
		{"report", (*fleet).report, true},
		{"verify", (*fleet).verify, true},
		{"exec", (*fleet).exec, true},
		{"scrape", (*fleet).scrape, true},
		{"idle", (*fleet).idle, true},
		{"memory", (*fleet).memory, false},
		{"restart", (*fleet).restart, false},
		{"template", (*fleet).template, true},
	}
}

// change measures a change until all pools are proven again.
func (f *fleet) change(ctx context.Context, begin func(context.Context) error) (*cost, error) {
	return f.measure(ctx, func(ctx context.Context) error {
		if err := begin(ctx); err != nil {
			return err
		}
		return f.awaitProven(ctx)
	})
}

func (f *fleet) apply(ctx context.Context) error {
	c, err := f.change(ctx, func(ctx context.Context) error {
		if err := f.applyFile(ctx, plainFile("a")); err != nil {
			return err
		}
		return f.forEachSlot(ctx, f.adopt)
	})
	if err != nil {
		return err
	}
	f.printCost("apply", c, noGoals())
	f.print("apply_server_cpu_per_machine", milliseconds(c.serverCPU)/float64(f.size), "ms", 8)
	return nil
}

// grow adds a machine to the first pool.
func (f *fleet) grow(ctx context.Context) (*cost, error) {
	added := slot{0, f.poolSizes[0] + 1}
	return f.changeOne(ctx, added, func(ctx context.Context) error {
		_, err := f.server.api.Pools.ScalePool(ctx, &provisionrv1.ScalePoolRequest{Name: poolName(0), Size: uint32(added.index)})
		if err == nil {
			f.poolSizes[0]++
		}
		return err
	})
}

// changeOne measures a request after which a slot needs a machine. That machine does not count among those that converged.
func (f *fleet) changeOne(ctx context.Context, s slot, request func(context.Context) error) (*cost, error) {
	c, err := f.change(ctx, func(ctx context.Context) error {
		if err := request(ctx); err != nil {
			return err
		}
		return f.adopt(ctx, s)
	})
	if err == nil {
		delete(c.converged, s.String())
	}
	return c, err
}

func oneMachineGoals() goals {
	return goals{commands: 50, plans: noGoal, converged: 10, bytesToEach: 200}
}

func (f *fleet) add(ctx context.Context) error {
	c, err := f.grow(ctx)
	if err != nil {
		return err
	}
	f.printCost("add", c, oneMachineGoals())
	f.print("add_cpu_per_peer", milliseconds(c.agentsCPU)/float64(f.poolSizes[0]), "ms", 1)
	return nil
}

func (f *fleet) replace(ctx context.Context) error {
	replaced := slot{0, f.poolSizes[0]/2 + 1}
	c, err := f.changeOne(ctx, replaced, func(ctx context.Context) error {
		_, err := f.server.api.Machines.DeleteMachine(ctx, &provisionrv1.DeleteMachineRequest{Name: replaced.String()})
		return err
	})
	if err == nil {
		f.printCost("replace", c, oneMachineGoals())
	}
	return err
}

func (f *fleet) file(ctx context.Context) error {
	c, err := f.change(ctx, func(ctx context.Context) error { return f.applyFile(ctx, plainFile("b")) })
	if err != nil {
		return err
	}
	g := noGoals()
	g.commands = float64(2 * len(f.slots()))
	f.printCost("file", c, g)
	if f.bareCPU > 0 {
		f.print("file_cpu_to_bare", float64(c.serverCPU)/float64(f.bareCPU), "x", 5)
	}
	return nil
}

func (f *fleet) template(ctx context.Context) error {
	const source = `template: "{{ range .Pool.Members }}{{ .Name }} {{ .Address }}\n{{ end }}"`
	c, err := f.change(ctx, func(ctx context.Context) error { return f.applyFile(ctx, source) })
	if err != nil {
		return err
	}
	g := noGoals()
	f.printCost("template", c, g)
	if c, err = f.grow(ctx); err != nil {
		return err
	}
	g.bytesToEach = 1024
	f.printCost("template_add", c, g)
	return nil
}

// report lets a few machines drift, one at a time. Each report is charged what the server uses beyond a pause of the same length.
func (f *fleet) report(ctx context.Context) error {
	machines := f.slots()[:min(5, f.size)]
	apart := f.quietFor() / 2
	base, err := f.count(ctx, func(ctx context.Context) error { return sleep(ctx, apart*time.Duration(len(machines))) })
	if err != nil {
		return err
	}
	c, err := f.count(ctx, func(ctx context.Context) error {
		for _, s := range machines {
			if err := errors.Join(f.childOf(s).Call("Agents.Drift", s.String(), nil), sleep(ctx, apart)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if entries := int(c.counters["entries"]); entries < len(machines) {
		return fmt.Errorf("%d reports made only %d entries", len(machines), entries)
	}
	each := max(0, c.serverCPU-base.serverCPU) / time.Duration(len(machines))
	f.cpu["report"] = each.Seconds()
	f.print("report_server_cpu", milliseconds(each), "ms", 2)
	return nil
}

// reach measures a request to all machines.
func (f *fleet) reach(ctx context.Context, name string, request func(context.Context) error) error {
	c, err := f.measure(ctx, request)
	if err == nil {
		f.printCost(name, c, noGoals())
	}
	return err
}

func (f *fleet) verify(ctx context.Context) error {
	return f.reach(ctx, "verify", func(ctx context.Context) error {
		for pool := range f.poolSizes {
			answer, err := f.server.api.Pools.VerifyPool(ctx, &provisionrv1.VerifyPoolRequest{Pool: poolName(pool)})
			if err != nil {
				return err
			}
			for _, p := range answer.Proofs {
				if p.GetState() != provisionrv1.ProofState_PROOF_STATE_PROVEN {
					return fmt.Errorf("not proven: %v", p)
				}
			}
		}
		return nil
	})
}

func (f *fleet) exec(ctx context.Context) error {
	return f.reach(ctx, "exec", func(ctx context.Context) error {
		stream, err := f.server.api.Machines.Exec(ctx, &provisionrv1.ExecRequest{Selector: "all", Command: []string{"true"}})
		missing := len(f.slots())
		for err == nil {
			var r *provisionrv1.ExecResponse
			r, err = stream.Recv()
			if _, ended := r.GetEvent().(*provisionrv1.ExecResponse_Exit); ended {
				missing--
			}
		}
		if !errors.Is(err, io.EOF) || missing > 0 {
			return fmt.Errorf("%d machines did not run the command: %w", missing, err)
		}
		return nil
	})
}

func (f *fleet) scrape(ctx context.Context) error {
	return f.reach(ctx, "scrape", func(ctx context.Context) error {
		return f.forEachSlot(ctx, func(ctx context.Context, s slot) error {
			metrics, err := f.server.get(ctx, "/metrics/machines/"+s.String())
			if up, _ := valueOf(metrics, "provisionr_machine_agent_up"); err == nil && up != 1 {
				return fmt.Errorf("the agent of %s did not answer", s)
			}
			return err
		})
	})
}

// idle lasts as long as the server's keepalive interval, so that each agent is pinged once.
func (f *fleet) idle(ctx context.Context) error {
	c, err := f.count(ctx, func(ctx context.Context) error { return sleep(ctx, 20*time.Second) })
	if err != nil {
		return err
	}
	f.print("idle_server_cpu", 100*float64(c.serverCPU)/float64(c.wall), "%", 5)
	f.printCounter("idle", c, "plans", 0)
	return nil
}

func (f *fleet) memory(ctx context.Context) error {
	f.serverKiB = f.server.kib("RssAnon")
	each := (f.serverKiB - f.emptyKiB) / float64(f.size)
	f.print("memory_per_agent", each, "KiB", noGoal)
	if f.bareKiB > 0 {
		f.print("memory_to_bare", each/f.bareKiB, "x", 2)
	}
	f.print("memory_peak", f.server.kib("VmHWM")*1024/1e6, "MB", 1500)
	if f.profiles != "" {
		f.server.profile(ctx, "heap", filepath.Join(f.profiles, f.label+"-heap.pprof"))
	}
	return nil
}

// restart kills the server and starts it at once.
func (f *fleet) restart(ctx context.Context) error {
	f.server.stop()
	killed := time.Now()
	if err := f.server.start(ctx); err != nil {
		return err
	}
	f.print("restart_serves_after", time.Since(killed).Seconds(), "s", 10)
	var back time.Duration
	c, err := f.change(ctx, func(ctx context.Context) error {
		defer func() { back = time.Since(killed) }()
		return until(ctx, func() error {
			members, err := f.server.api.Cluster.ListMembers(ctx, &provisionrv1.ListMembersRequest{})
			if err == nil && int(members.Members[0].GetSessions()) < len(f.slots()) {
				return fmt.Errorf("%d agents are back", members.Members[0].GetSessions())
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	// The other counts would lack what happened before the server answered.
	f.cpu["restart"] = f.server.cpu().Seconds()
	f.print("restart_server_cpu", f.cpu["restart"], "s", noGoal)
	f.printLatency("restart", c)
	f.print("restart_all_back_after", back.Seconds(), "s", 60)
	list, err := f.server.api.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{})
	if err != nil {
		return err
	}
	var disturbed float64
	for _, m := range list.Machines {
		if m.GetStatus().GetSince().AsTime().After(killed) {
			disturbed++
		}
	}
	f.print("restart_left_ready", disturbed, "machines", 0)
	return nil
}

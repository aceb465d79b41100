//go:build linux

package main

import (
	"context"
	"errors"
	"syscall"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// frozenFor is longer than an agent may be disconnected before its machine is marked unreachable.
	frozenFor = 35 * time.Second
	// beforeFreeze lets the server see that connections have ended. Agents wait at least 100 ms before they connect again.
	beforeFreeze = 60 * time.Millisecond
)

// stall is the benchmark scenario that checks that a server does not blame machines for its own pause. It kills one machine,
// disconnects a quarter of the agents, and freezes the server with SIGSTOP before they reconnect. After the server resumes, it must
// mark only the dead machine unreachable.
func (f *fleet) stall(ctx context.Context) error {
	unreachable, err := f.followUnreachable(ctx)
	if err != nil {
		return err
	}
	slots := f.slots()
	dead := slots[len(slots)-1]
	err = errors.Join(f.childOf(dead).Call("Agents.Kill", dead.String(), nil), f.disconnectAndFreeze(ctx, slots[:len(slots)/4]))
	thawed := time.Now()
	id, waitErr := f.awaitPhase(ctx, dead, provisionrv1.Phase_PHASE_UNREACHABLE)
	marked, readErr := unreachable()
	if err := errors.Join(err, waitErr, readErr); err != nil {
		return err
	}
	delete(marked, id)
	f.print("stall_healthy_unreachable", float64(len(marked)), "machines", 0)
	f.print("stall_dead_noticed_after", time.Since(thawed).Seconds(), "s", 60)
	// Replace the dead machine, so that later scenarios have a complete fleet.
	if err := f.delete(ctx, dead); err != nil {
		return err
	}
	if _, err := f.awaitPhase(ctx, dead, provisionrv1.Phase_PHASE_BOOTING); err != nil {
		return err
	}
	if err := f.adopt(ctx, dead); err != nil {
		return err
	}
	return f.awaitProven(ctx)
}

// disconnectAndFreeze cuts the connections of some agents, and stops the server's process for a while before they are back.
func (f *fleet) disconnectAndFreeze(ctx context.Context, away []slot) error {
	for _, s := range away {
		if err := f.childOf(s).Call("Agents.Disconnect", s.String(), nil); err != nil {
			return err
		}
	}
	server := f.server.cmd.Process
	return errors.Join(sleep(ctx, beforeFreeze), server.Signal(syscall.SIGSTOP), sleep(ctx, frozenFor), server.Signal(syscall.SIGCONT))
}

package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/fanout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

const (
	defaultUpgradeTimeout = 180 * time.Second
	maxUpgradeTimeout     = time.Hour
)

// States of an upgrade.
const (
	upgraded       = "upgraded"
	upgradeCurrent = "current"
	upgradeFailed  = "failed"
)

// UpgradeAgents upgrades the agents of the selected machines. Pools are upgraded concurrently, one machine of each at a time. After a
// failure, no further upgrade starts. The failure is sent as a message on the stream, and does not fail the call.
func (s *machineService) UpgradeAgents(req *provisionrv1.UpgradeAgentsRequest, stream grpc.ServerStreamingServer[provisionrv1.UpgradeAgentsResponse]) error {
	timeout, err := boundedDuration("timeout", req.Timeout, defaultUpgradeTimeout, maxUpgradeTimeout)
	if err != nil {
		return err
	}
	// Include replacement machines that have not taken over their slot yet, or they would do so with the old agent.
	wanted := func(_ *state.Snapshot, m *provisionrv1.Machine) bool { return hasAgent(m) }
	chosen, err := s.selectMachines(stream.Context(), req.Selector, req.Selectors, wanted)
	if err != nil {
		return err
	}
	if err := stream.SendHeader(chosen.Header()); err != nil {
		return err
	}
	pools := map[string][]*provisionrv1.Machine{}
	var names []string
	slices.SortStableFunc(chosen.Machines, func(a, b *provisionrv1.Machine) int {
		return cmp.Compare(a.GetSpec().GetIndex(), b.GetSpec().GetIndex())
	})
	for _, m := range chosen.Machines {
		pool := m.GetSpec().GetPool()
		if pools[pool] == nil {
			names = append(names, pool)
		}
		pools[pool] = append(pools[pool], m)
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	out := &sender[provisionrv1.UpgradeAgentsResponse]{stream: stream, fail: cancel}
	var stop atomic.Bool
	fanout.Each(names, func(pool string) {
		for _, m := range pools[pool] {
			if stop.Load() || ctx.Err() != nil {
				return
			}
			id := m.GetMetadata().GetName()
			if hasAgent(m) && !hasAgent(s.State.Read().Machine(id)) {
				continue // It was deleted while it waited for its turn.
			}
			r := s.upgrade(ctx, id, chosen.NameOf(m), timeout)
			if r.State == upgradeFailed {
				stop.Store(true)
			}
			// The sender handles stream errors.
			_ = out.send(r)
		}
	})
	return context.Cause(ctx)
}

// hasAgent reports whether a machine's agent has joined, and the machine has not been terminated since.
func hasAgent(m *provisionrv1.Machine) bool {
	switch m.GetStatus().GetPhase() {
	case provisionrv1.Phase_PHASE_BOOTING, provisionrv1.Phase_PHASE_JOINING, provisionrv1.Phase_PHASE_TERMINATING:
		return false
	}
	return m != nil && state.Living(m)
}

// upgrade upgrades the agent of one machine, and waits until the new agent connects or the upgrade fails.
func (s *machineService) upgrade(ctx context.Context, id, slot string, timeout time.Duration) *provisionrv1.UpgradeAgentsResponse {
	r := &provisionrv1.UpgradeAgentsResponse{Machine: slot, State: upgradeFailed}
	fail := func(err error) *provisionrv1.UpgradeAgentsResponse {
		r.Version, r.Error = s.State.Read().Machine(id).GetStatus().GetAgent().GetVersion(), messageWithHint(err)
		return r
	}
	m := s.State.Read().Machine(id)
	arch := state.Architecture(m)
	agentHash := s.AgentProgram(arch)
	if agentHash == nil {
		return fail(errs.New(errs.NotFound, "the servers have no agent for %s", arch).WithHint("put provisionr-agent-%s in the --agent-dir of every server", arch))
	}
	if runsAgent(m, agentHash, s.Version) {
		r.State, r.Version = upgradeCurrent, m.GetStatus().GetAgent().GetVersion()
		return r
	}
	if err := s.awaitEndOfTurn(ctx, id, timeout); err != nil {
		return fail(err)
	}
	preparing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	earlierRollback := lastRollback(s.State.Read(), id)
	_, err := s.Agents.Ask(preparing, id, &agentv1.Ask{Kind: &agentv1.Ask_Upgrade{Upgrade: &agentv1.Upgrade{Sha256: agentHash, Version: s.Version}}})
	if err != nil && !errs.Is(err, errs.Canceled) {
		return fail(err)
	}
	// The machine's watchdog starts only after the download, so the wait for its outcome starts then too.
	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		changed := s.State.Watch(state.TableMachines, state.TableEvents)
		snapshot := s.State.Read()
		m := snapshot.Machine(id)
		switch rollback := lastRollback(snapshot, id); {
		case m == nil || !state.Living(m):
			return fail(errs.New(errs.Conflict, "the machine was deleted meanwhile"))
		case runsAgent(m, agentHash, s.Version):
			r.State, r.Version = upgraded, m.GetStatus().GetAgent().GetVersion()
			return r
		case rollback != nil && rollback != earlierRollback:
			return fail(errs.New(errs.Unavailable, "%s", cmp.Or(rollback.GetFailure().GetCause(), rollback.GetMessage())))
		}
		if waitForChange(ctx, changed) != nil {
			return fail(errs.New(errs.Timeout, "the new agent has not connected within %s: unless it still does, the machine rolls back", timeout).
				WithHint("`provisionr events` shows the reason once the old agent reconnects"))
		}
	}
}

// awaitEndOfTurn waits while a restart of a machine's agent would cut a change short, and so keep its services down for longer.
func (s *machineService) awaitEndOfTurn(ctx context.Context, id string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		changed := s.State.Watch(state.TableMachines, state.TablePools)
		if snapshot := s.State.Read(); !changesInTurn(snapshot, snapshot.Machine(id)) {
			return nil
		}
		if waitForChange(ctx, changed) != nil {
			return errs.New(errs.Timeout, "its turn has not ended within %s, and the upgrade would interrupt it", timeout).
				WithHint("try again later, or with a longer --timeout")
		}
	}
}

// changesInTurn reports whether a machine's agent may be applying a change in a turn. A workflow's step outlives the agent, and may be
// what asks for the upgrade. A turn that has halted its rollout need never end, and a new agent may be its remedy.
func changesInTurn(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return m.GetStatus().GetTurn() != nil && !brake.On(s, s.Pool(m.GetSpec().GetPool()), m).Has(brake.RunHold|brake.OwnHalt)
}

// lastRollback returns the newest event in which a machine's agent reports that it rolled an upgrade back, or nil.
func lastRollback(s *state.Snapshot, id string) (last *provisionrv1.Event) {
	for e := range s.Events(0) {
		if e.GetMachine() == id && state.SubjectOf(e) == "agent/upgrade" {
			last = e
		}
	}
	return last
}

// runsAgent reports whether a machine's agent is the given binary. It compares versions if the agent reports no hash.
func runsAgent(m *provisionrv1.Machine, agentHash []byte, version string) bool {
	agent := m.GetStatus().GetAgent()
	if known := agent.GetProgram(); known != "" {
		return known == hex.EncodeToString(agentHash)
	}
	return agent.GetVersion() == version
}

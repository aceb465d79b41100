package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	silent = provisionrv1.FailureKind_FAILURE_KIND_SILENT
	// longestBackOff is the longest that an agent waits between two attempts to connect: see agent/link.
	longestBackOff = time.Minute
	// knockEvery is the interval at which a silent machine's ports are tried, and maxKnocked bounds those ports.
	knockEvery = 10 * time.Second
	maxKnocked = 16
	// maxKnocks bounds the machines whose ports are tried at a time.
	maxKnocks = 32
)

// Knocking is what a machine's ports answered from outside.
type Knocking struct {
	// Open ports took a connection. On Refused ones, the machine answered that nothing listens.
	Open, Refused []uint32
	// ByPeer is set if a machine of the same network tried them too. Servers need not be able to reach machines.
	ByPeer bool
}

// agentMissing reports whether this leader has seen the agent disconnected for long enough to call it unreachable. It waits longer if the
// agent might be connected to a member that does not answer, or might still be backing off from an outage of the servers.
func (p *planner) agentMissing(m *provisionrv1.Machine, s safety) bool {
	seen, known := p.Presence[m.GetMetadata().GetName()]
	if !known || seen.Connected {
		return false
	}
	least := s.unreachableAfter()
	if seen.Unsure {
		least = max(s.silentAfter, time.Minute)
	}
	if seen.BacksOff && !p.stopped(m) {
		// A large fleet takes longer than one back-off to return, so each return starts the wait again.
		return p.due(later(seen.SilentSince.Add(longestBackOff), p.LastReturn).Add(max(least, maxUnreachableAfter)))
	}
	return p.due(seen.SilentSince.Add(least))
}

// stopped reports whether the provider says that a machine is not running.
func (p *planner) stopped(m *provisionrv1.Machine) bool {
	id, listing := m.GetMetadata().GetName(), p.Listings[m.GetSpec().GetProvider()]
	return listing.Known && !p.recall(id).DownSince.IsZero() && !listing.running(id)
}

// markUnreachable plans to record that a machine's agent is silent.
func (p *planner) markUnreachable(b *budget, m *provisionrv1.Machine) {
	since := p.Presence[m.GetMetadata().GetName()].SilentSince
	p.moveFor(m, unreachable, p.diagnoseSilence(b, m), since.Add(hardSilence*b.safety.silentAfter))
}

// diagnoseSilence describes a machine whose agent is silent. One that served stays in its pool's names until something other than the
// silence shows that it no longer does.
func (p *planner) diagnoseSilence(b *budget, m *provisionrv1.Machine) diagnosis {
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	f := &provisionrv1.Failure{
		Kind: silent, Subject: "agent", Cause: "the agent is silent", Since: timestamppb.New(p.Presence[id].SilentSince),
		Next: "it stays as it is until its agent is back", Command: "provisionr why " + m.GetSpec().GetSlot(),
	}
	if status.GetFailure().GetKind() == silent {
		f.Since = status.GetFailure().GetSince()
	}
	if b.safety.repair && !p.Listings[m.GetSpec().GetProvider()].Capabilities.Adopted {
		f.Next = fmt.Sprintf("it is replaced after %s of silence if it is not running, and otherwise after %s; safety.repairDisabled prevents that",
			b.safety.silentAfter, hardSilence*b.safety.silentAfter)
	}
	d := diagnosis{failure: f, warnings: status.GetWarnings()}
	switch knocking := p.recall(id).Knocking; {
	case p.stopped(m):
		f.Cause += "; the provider says that the machine is not running"
	case status.GetPhase() != unreachable:
		d.stillServes = status.GetPhase() == ready
	case knocking == nil || !p.mayStillServe(b, m):
		d.stillServes, f.Cause = status.GetStillServes(), cmp.Or(status.GetFailure().GetCause(), f.Cause)
	default:
		var why string
		d.stillServes, why = knocking.verdict(servicePorts(b.poolFor(p, m).GetSpec()))
		f.Cause += "; " + why
	}
	return d
}

// mayStillServe reports whether a silent machine had no failure of its own when it was last heard of.
func (p *planner) mayStillServe(b *budget, m *provisionrv1.Machine) bool {
	own, _, _ := p.judgeOwn(b.poolFor(p, m), m)
	return state.Served(m) && own != refuted
}

// planKnock plans to try the ports of a silent machine.
func (p *planner) planKnock(b *budget, m *provisionrv1.Machine) {
	id := m.GetMetadata().GetName()
	if !p.MayKnock || !p.storesFailures || p.stopped(m) || !p.mayStillServe(b, m) || !p.due(p.recall(id).Knocked.Add(knockEvery)) {
		return
	}
	required, others := servicePorts(b.poolFor(p, m).GetSpec())
	ports := slices.Concat([]uint32{port.Greeting, port.SSH}, required, others)
	p.add(Action{Op: Knock, Machine: id, Ports: ports[:min(len(ports), maxKnocked)]})
}

// servicePorts returns the TCP ports that a pool's machines must listen on, and those that they may.
func servicePorts(spec *provisionrv1.PoolSpec) (required, others []uint32) {
	for _, e := range spec.GetEndpoints() {
		if e.GetProtocol() != "udp" {
			required = append(required, e.GetPort())
		}
	}
	for _, c := range spec.GetChecks() {
		if c.GetTcp() != 0 && c.GetOn() != "any" && c.GetOn() != "one" {
			required = append(required, c.GetTcp())
		}
	}
	for _, r := range spec.GetFirewall().GetRules() {
		if r.GetDrop() || r.GetProtocol() == "udp" {
			continue
		}
		for _, text := range r.GetPorts() {
			// A range says too little about what listens.
			if n, err := strconv.ParseUint(text, 10, 16); err == nil && n != port.SSH {
				others = append(others, uint32(n))
			}
		}
	}
	return required, others
}

// verdict reports whether a machine seems to serve, and why. A port that gives no answer at all may be behind the firewall.
func (k *Knocking) verdict(required, others []uint32) (serves bool, why string) {
	first := func(among, answered []uint32) uint32 {
		for _, n := range among {
			if slices.Contains(answered, n) {
				return n
			}
		}
		return 0
	}
	all := slices.Concat(required, others)
	switch {
	case first(required, k.Refused) != 0:
		return false, fmt.Sprintf("nothing listens on port %d", first(required, k.Refused))
	case first(all, k.Open) != 0:
		return true, fmt.Sprintf("port %d takes connections", first(all, k.Open))
	case first(all, k.Refused) != 0:
		return false, fmt.Sprintf("nothing listens on port %d", first(all, k.Refused))
	case len(k.Open)+len(k.Refused) > 0:
		return true, "the machine answers, and has no service port that could be tried"
	case k.ByPeer:
		return false, "the machine does not answer its peers either"
	}
	return true, "the servers cannot reach the machine, and no peer could be asked"
}

// knock tries the ports of a silent machine.
func (c caller) knock(ctx context.Context, a Action) result {
	k := &Knocking{}
	k.Open, k.Refused, k.ByPeer = c.Knock(ctx, a.Machine, a.Ports)
	return result{knocking: k, err: ctx.Err()}
}

package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/reach"
	"github.com/provisionr/provisionr/server/network/routes"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// probeTimeout exceeds the time that an agent waits for a silent port.
	probeTimeout = 10 * time.Second
	// maxSearched limits how many machines of one place are searched for a working one.
	maxSearched = 64
	// maxRelated bounds the machines of other pools that take part in one proof.
	maxRelated = 16
	// maxQuoted bounds what a failure quotes of an agent's answer, in bytes.
	maxQuoted = 200
)

// routeCheck checks network connectivity before a slot moves to another place (provider or network), by having agents probe the routes to
// and from the replacement machine.
type routeCheck struct {
	executor
	s           *state.Snapshot
	replacement *provisionrv1.Machine
}

// proveRoutes checks that a replacement and one machine of its pool in each other place can reach each other. The first replacement in
// a place is also checked against one machine of each related pool. A place without a working machine is skipped, so that a pool can
// leave a provider that is down.
func (c executor) proveRoutes(ctx context.Context, a planner.Action) result {
	s := c.Store.Read()
	t := routeCheck{c, s, s.Machine(a.Machine)}
	name, here := t.replacement.GetSpec().GetPool(), state.PlaceOf(t.replacement)
	holder := s.Machine(s.Slot(t.replacement.GetSpec().GetSlot()).GetHolder())
	var proofs []func() *provisionrv1.Failure
	var old *provisionrv1.Machine
	for _, at := range s.OccupiedPlaces(name) {
		peer := t.working(name, at)
		// In the place that the slot leaves, prefer the machine that is being replaced. It also serves as the baseline for
		// compareWithOld.
		if at == state.PlaceOf(holder) {
			if works(holder) {
				peer = holder
			}
			old = peer
		}
		if peer != nil && at != here {
			proofs = append(proofs,
				func() *provisionrv1.Failure { return t.checkAgentPort(ctx, t.replacement, peer) },
				func() *provisionrv1.Failure { return t.checkAgentPort(ctx, peer, t.replacement) })
		}
	}
	// No machine of the pool works in the new place yet, so the routes to related pools are untested too.
	if old != nil && t.working(name, here) == nil {
		for _, other := range t.related() {
			proofs = append(proofs, func() *provisionrv1.Failure { return t.compareWithOld(ctx, old, other) })
		}
	}
	failures := make([]*provisionrv1.Failure, len(proofs))
	var all sync.WaitGroup
	for i, prove := range proofs {
		all.Go(func() { failures[i] = prove() })
	}
	all.Wait()
	return result{routeFailure: cmp.Or(failures...), err: ctx.Err()}
}

func works(m *provisionrv1.Machine) bool {
	phase := m.GetStatus().GetPhase()
	return phase == provisionrv1.Phase_PHASE_READY || phase == provisionrv1.Phase_PHASE_DEGRADED
}

// working returns a machine of a pool in a place whose agent is expected to answer, or nil.
func (t routeCheck) working(pool string, at state.Place) *provisionrv1.Machine {
	looked := 0
	for m := range t.s.MachinesIn(pool, at) {
		if works(m) {
			return m
		}
		if looked++; looked == maxSearched {
			break
		}
	}
	return nil
}

// related returns one machine in each place of the pools that refer to the replacement's, or that it refers to.
func (t routeCheck) related() (machines []*provisionrv1.Machine) {
	for _, p := range routes.RelationsIn(t.s).Of(t.s.Pool(t.replacement.GetSpec().GetPool())) {
		for _, at := range t.s.OccupiedPlaces(p.GetMetadata().GetName()) {
			if m := t.working(p.GetMetadata().GetName(), at); m != nil && len(machines) < maxRelated {
				machines = append(machines, m)
			}
		}
	}
	return machines
}

// checkAgentPort proves that one machine of the pool reaches the agent of another, unless the pool's own rules forbid that.
func (t routeCheck) checkAgentPort(ctx context.Context, from, to *provisionrv1.Machine) *provisionrv1.Failure {
	if t.dropsGreeting(from, to) {
		return nil
	}
	reached, f := t.probe(ctx, from, to, &agentv1.Probe{Ports: []uint32{port.Greeting}})
	switch {
	case f != nil:
		return f
	case len(reached) == 0 || reached[0].GetError() != "":
		f = t.unreached(from, to, fmt.Sprintf("port %d does not answer", port.Greeting))
		if len(reached) > 0 {
			f.Evidence = []string{text.Head(reached[0].GetError(), maxQuoted)}
		}
	case reached[0].GetGreeting() != "" && reached[0].GetGreeting() != to.GetMetadata().GetName():
		f = t.unreached(from, to, "another machine answers at that address")
	}
	return f
}

// dropsGreeting reports whether the pool's firewall deliberately blocks from's connections to the greeting port of to. On that port, an
// agent answers with its machine's ID.
func (t routeCheck) dropsGreeting(from, to *provisionrv1.Machine) bool {
	in, _, _ := reach.Policies(t.s, t.s.PoolOf(to))             // Validation has checked the rules.
	source, _ := netip.ParseAddr(from.GetStatus().GetAddress()) // It has converged, so it has one.
	rule, _ := in.Policy.Decide(in.World, firewall.Packet{
		Protocol: firewall.TCP, Port: port.Greeting, From: source, Pool: from.GetSpec().GetPool(), Slot: from.GetSpec().GetSlot(),
	})
	return rule.Drop
}

// compareWithOld checks that other, a machine of a related pool, loses no connectivity when the replacement takes over from old. The servers
// do not know which connections the pools need, so old is the baseline. For example, if other reaches port 5432 on old, it must reach
// that port on the replacement too. And if any connection is possible between other and old, in either direction, some connection must
// be possible with the replacement.
func (t routeCheck) compareWithOld(ctx context.Context, old, other *provisionrv1.Machine) *provisionrv1.Failure {
	ports, theirs := planner.PortsOf(t.s, t.replacement), planner.PortsOf(t.s, other)
	var toReplacement, toOld, fromReplacement, fromOld []uint32
	var failures [4]*provisionrv1.Failure
	var all sync.WaitGroup
	all.Go(func() { toReplacement, failures[0] = t.answering(ctx, other, t.replacement, ports) })
	all.Go(func() { toOld, failures[1] = t.answering(ctx, other, old, ports) })
	all.Go(func() { fromReplacement, failures[2] = t.answering(ctx, t.replacement, other, theirs) })
	all.Go(func() { fromOld, failures[3] = t.answering(ctx, old, other, theirs) })
	all.Wait()
	if f := cmp.Or(failures[:]...); f != nil {
		return f
	}
	for _, n := range toOld {
		builtIn := n == port.Greeting || n == uint32(t.s.SSHPort(t.replacement))
		// Losing an application's port is always a failure. Losing the agent's or the SSH port is one only if no connection at all is
		// possible with the replacement.
		if !slices.Contains(toReplacement, n) && (!builtIn || len(toReplacement)+len(fromReplacement) == 0) {
			return t.unreached(other, t.replacement, fmt.Sprintf("port %d does not answer, as it does on %s", n, t.name(old)))
		}
	}
	if len(fromOld) > 0 && len(toReplacement)+len(fromReplacement) == 0 {
		return t.unreached(t.replacement, other, fmt.Sprintf("port %d does not answer, as it does for %s", fromOld[0], t.name(old)))
	}
	return nil
}

// answering returns the ports of to that respond to from. A refused connection is a response, because the service may not be running
// yet.
func (t routeCheck) answering(ctx context.Context, from, to *provisionrv1.Machine, ports []uint32) (open []uint32, _ *provisionrv1.Failure) {
	reached, f := t.probe(ctx, from, to, &agentv1.Probe{Ports: ports, ConnectOnly: true})
	for _, r := range reached {
		if r.GetError() == "" || r.GetRefused() {
			open = append(open, r.GetPort())
		}
	}
	return open, f
}

// probe has one machine try ports of another. An agent that cannot be asked says nothing about the route.
func (t routeCheck) probe(ctx context.Context, from, to *provisionrv1.Machine, probe *agentv1.Probe) ([]*agentv1.Reach, *provisionrv1.Failure) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	probe.Address = to.GetStatus().GetAddress()
	answer, err := t.Agents.Ask(ctx, from.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Probe{Probe: probe}})
	if err != nil {
		cause := fmt.Sprintf("%s cannot be asked to prove it: %s", t.name(from), text.Head(err.Error(), maxQuoted))
		return nil, t.failure(provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, cause)
	}
	return answer.GetReached().GetReached(), nil
}

func (t routeCheck) unreached(from, to *provisionrv1.Machine, found string) *provisionrv1.Failure {
	route := routes.Between(t.s, routes.EndOf(t.s, from), routes.EndOf(t.s, to))
	return t.failure(provisionrv1.FailureKind_FAILURE_KIND_PROOF, fmt.Sprintf("%s (%s) cannot reach %s (%s): %s; %s",
		t.name(from), from.GetStatus().GetAddress(), t.name(to), to.GetStatus().GetAddress(), found, route.Remedy))
}

func (t routeCheck) failure(kind provisionrv1.FailureKind, cause string) *provisionrv1.Failure {
	return &provisionrv1.Failure{
		Kind: kind, Subject: planner.RouteSubject, Cause: cause, Since: timestamppb.Now(),
		Next:    "the old machine stays, and the move goes on when the path works",
		Command: "provisionr rollout undo " + t.replacement.GetSpec().GetPool(),
	}
}

// name returns m's name for messages, such as "the new web-1" or "the old web-1".
func (t routeCheck) name(m *provisionrv1.Machine) string {
	switch slot := m.GetSpec().GetSlot(); {
	case m == t.replacement:
		return "the new " + slot
	case slot == t.replacement.GetSpec().GetSlot():
		return "the old " + slot
	default:
		return slot
	}
}

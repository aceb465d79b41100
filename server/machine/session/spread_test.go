package session

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// restingAgent returns a connected agent whose machine is ready and has applied its desired state.
func restingAgent(t *testing.T) (*testServer, *fakeAgent) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	m.log.setPhase(t, a.id, provisionrv1.Phase_PHASE_READY)
	compiled, err := m.compiler.Compile(m.log.store.Read(), a.id)
	if err != nil {
		t.Fatal(err)
	}
	report := &agentv1.Report{Sequence: 1, Converged: true, DesiredHash: compiled.Desired().GetHash()}
	a.send(&agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Report{Report: report}})
	a.receive(func(m *agentv1.ServerMessage) bool { return m.GetReportAck() != nil })
	return m, a
}

// sendsAway runs one round of rebalancing, and reports whether it sent an agent to another server.
func (m *testServer) sendsAway() bool {
	m.sendAway(1, time.Now().Add(settledAfter))
	return len(m.handovers) > 0
}

// An agent that is disconnected to balance the load counts as connected during a short handover, so that its machine is not reported as
// unreachable.
func TestAgentCountsAsConnectedWhileItChangesServers(t *testing.T) {
	m, a := restingAgent(t)
	if !m.sendsAway() || !errs.Is(a.waitForEnd(), errs.Unavailable) {
		t.Fatal("the agent was not sent away")
	}
	if _, ids := m.Sessions(); len(ids) != 1 || !m.IsConnected(a.id) {
		t.Errorf("during the handover, the connected machines are %v", ids)
	}
	m.endHandovers(time.Now())
	if _, ids := m.Sessions(); len(ids) != 0 {
		t.Errorf("after the handover, the connected machines are %v", ids)
	}
	if a.mustConnect(m); m.sendsAway() {
		t.Error("an agent that reached no other server was sent away again")
	}
}

func TestBusyAgentKeepsItsServer(t *testing.T) {
	for name, occupy := range map[string]func(*testServer, *fakeAgent){
		"a command":  func(m *testServer, a *fakeAgent) { _, _, _ = m.find(a.id).beginExchange() },
		"a transfer": func(m *testServer, a *fakeAgent) { m.pinDuringCall(t.Context(), a.id) },
		"a change":   func(m *testServer, _ *fakeAgent) { m.log.launch(t, "zk", 2) },
	} {
		m, a := restingAgent(t)
		if occupy(m, a); m.sendsAway() {
			t.Errorf("the agent was sent away during %s", name)
		}
	}
}

// routerWith returns the router of the first of some members with the given numbers of agents. A member with -1 is down.
func routerWith(own int, others ...int) *Router {
	agents := func(n int) map[string]bool {
		set := map[string]bool{}
		for i := range n {
			set[fmt.Sprint("m-", i)] = true
		}
		return set
	}
	names, members := []string{"self"}, map[string]remoteSessions{}
	for i, n := range others {
		if names = append(names, fmt.Sprint(i)); n >= 0 {
			members[fmt.Sprint(i)] = remoteSessions{machines: agents(n), at: time.Now()}
		}
	}
	config := RouterConfig{Self: "self", Local: &Hub{handovers: agents(own)}, Members: func() []string { return names }, Interval: time.Minute}
	return &Router{config: config, members: members}
}

// A server's surplus is the number of agents that it should send to other servers. Each key lists the agents of this server and two
// others.
func TestOnlyAnUnevenHealthyClusterHasASurplus(t *testing.T) {
	for agents, want := range map[[3]int]int{
		{150, 150, 0}:  50, // The average is 100.
		{0, 150, 150}:  0,  // This server is below the average.
		{105, 105, 90}: 0,  // The emptiest server has evenPercent of the average.
		{9, 0, 0}:      0,  // The difference is less than minDifference.
		{300, 0, -1}:   0,  // A server is down.
	} {
		if got := routerWith(agents[0], agents[1:]...).Surplus(); got != want {
			t.Errorf("with %v agents the surplus is %d, want %d", agents, got, want)
		}
	}
}

// arriving is a Local whose agent connects only at the given time.
type arriving struct {
	Local
	at time.Time
}

func (a arriving) Verify(context.Context, string) error {
	if time.Now().Before(a.at) {
		return errs.New(errs.NotFound, "no session")
	}
	return nil
}

func TestRequestWaitsForAnAgentThatChangesServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for away, want := range map[time.Duration]errs.Kind{handoverTime: "", time.Hour: errs.NotFound} {
			r := routerWith(1)
			r.config.Local = arriving{r.config.Local, time.Now().Add(away)}
			if err := r.Verify(t.Context(), "m-0"); errs.KindOf(err) != want {
				t.Errorf("an agent that is away for %s: got %v, want kind %q", away, err, want)
			}
		}
	})
}

package reconcile_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// blockConnections drops the connections for which blocked returns true. pair names source and destination as POOL@PROVIDER, such as "web@a
// web@b".
func (m *moveFixture) blockConnections(blocked func(pair string, port uint32) bool) {
	end := func(m *provisionrv1.Machine) string { return m.GetSpec().GetPool() + "@" + m.GetSpec().GetProvider() }
	m.Block(func(from *provisionrv1.Machine, address string, port uint32) bool {
		for to := range m.Read().Machines() {
			if to.GetStatus().GetAddress() == address {
				return blocked(end(from)+" "+end(to), port)
			}
		}
		return true
	})
}

// addClient adds a pool at provider a that web admits to port 80.
func (m *moveFixture) addClient() {
	m.maxInstances++
	m.Pool("app", 1, func(s *provisionrv1.PoolSpec) { s.Provider = "a" })
	m.Until("app is ready", func(s *state.Snapshot) bool { return s.CurrentRevision(s.Pool("app")).GetProven() })
}

func admitsApp(s *provisionrv1.PoolSpec) {
	s.Firewall = &provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Name: "http", Ports: []string{"80"}, From: []string{"pool:app"}}}}
}

// Safeguard: A move halts and keeps the old machines while the path between the networks is broken.
func TestABrokenPathHaltsTheMoveUntilItWorks(t *testing.T) {
	// The pool web moves from provider a to b while one connection is blocked. port.Greeting is the port on which agents probe each
	// other, and want lists parts of the reason for the halt.
	for _, c := range []struct {
		pair string
		port uint32
		want []string
	}{
		{"web@b web@a", port.Greeting, []string{"the new web-1 (", "cannot reach the old web-1 (", "routedTo"}},
		{"web@a web@b", port.Greeting, []string{"the old web-1 (", "cannot reach the new web-1 ("}},
		{"app@a web@b", 80, []string{"app-1 (", "cannot reach the new web-1 (", "port 80"}},
	} {
		t.Run(c.pair, func(t *testing.T) {
			withMovablePool(t, admitsApp, nil, func(m *moveFixture) {
				m.addClient()
				m.blockConnections(func(pair string, port uint32) bool { return pair == c.pair && port == c.port })
				m.applyAt("b")
				m.waitForEvents("RolloutHalted", 1)
				for _, want := range c.want {
					if got := m.Read().Pool("web").GetRollout().GetHalted(); !strings.Contains(got, want) {
						t.Errorf("halted with %q, want %q in it", got, want)
					}
				}
				if n := len(m.clouds["a"].Instances()); n != 4 || m.events("SlotHandedOver") != 0 {
					t.Errorf("%d machines are at the old provider, want all 4 with their names:\n%s", n, m.Describe())
				}
				m.Block(nil)
				m.waitForEvents("SlotHandedOver", 3)
			})
		})
	}
}

// app cannot reach web at its old provider either, so the move loses no connectivity and must go ahead.
func TestAPathThatNeverWorkedHaltsNoMove(t *testing.T) {
	withMovablePool(t, admitsApp, nil, func(m *moveFixture) {
		m.addClient()
		m.blockConnections(func(pair string, _ uint32) bool { return strings.Contains(pair, "app") })
		m.applyAt("b")
		if m.waitForEvents("SlotHandedOver", 3); m.events("RolloutHalted") != 0 {
			t.Errorf("the move has halted:\n%s", m.Describe())
		}
	})
}

// The pool's own firewall forbids traffic between its machines, so the move must not require it.
func TestAPoolThatIsolatesItsMachinesMoves(t *testing.T) {
	isolated := func(s *provisionrv1.PoolSpec) {
		s.Firewall = &provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Name: "apart", Protocol: "any", From: []string{"self"}, Drop: true}}}
	}
	withMovablePool(t, isolated, nil, func(m *moveFixture) {
		m.blockConnections(func(string, uint32) bool { return true })
		m.applyAt("b")
		m.waitUntilAllAt("b")
	})
}

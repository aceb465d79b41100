package trial

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// scene is web-1, which publishes port 80 to anybody. It knows its peer web-2, the machine app-1 and a server, whose ID is "".
type scene struct {
	Request
	prover *Prover
	open   []listener
	// fates says what becomes of a witness's attempts. They get through by default.
	fates map[string]outcome
	// asked lists the trials as "WITNESS:PORTS".
	asked []string
}

var addresses = map[string]string{"web-2": "10.0.0.2", "app-1": "10.0.0.9", "": "10.0.0.250"}

func newScene(t *testing.T) *scene {
	member := func(name string) *agentv1.Member {
		return &agentv1.Member{Name: name, MachineId: name, Address: addresses[name], Ready: true}
	}
	s := &scene{open: []listener{{port: 80, inode: 1}, {port: 9000, inode: 2}}, fates: map[string]outcome{}}
	s.State = &desired.State{
		Machine: &agentv1.MachineComponent{MachineId: "web-1", Name: "web-1", Pool: "web", Index: 1, Address: "10.0.0.1", ServerRanges: []string{"10.0.0.250/32"}},
		Pool: &agentv1.PoolComponent{
			PublishedPorts: []*agentv1.PublishedPort{{Protocol: "tcp", Port: 80}},
			Firewall: &agentv1.Firewall{Enabled: true, Rules: []*agentv1.FirewallRule{
				{Protocol: "tcp", Ports: []*agentv1.PortRange{{First: 80, Last: 80}}, Cidrs: []string{"0.0.0.0/0"}},
			}},
		},
		Members: map[string][]*agentv1.Member{"web": {member("web-1"), member("web-2")}, "app": {member("app-1")}},
	}
	s.Call = s.call
	h, _, _ := hosttest.New(t)
	s.prover = &Prover{
		host: &h, watch: s.watch,
		listeners: func(netip.Addr) ([]listener, error) { return s.open, nil },
		dial:      func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED },
		outdated:  func(*desired.State, *host.Host) bool { return false },
		filters:   func(*host.Host, bool) []string { return []string{"table ip filter"} },
	}
	return s
}

func (s *scene) rule() *agentv1.FirewallRule { return s.State.Pool.Firewall.Rules[0] }

func (s *scene) cutAll() {
	s.fates = map[string]outcome{"web-2": dropped, "app-1": dropped, "": dropped}
}

func (s *scene) call(_ context.Context, request *agentv1.TryPortsRequest) (*agentv1.TryPortsResponse, error) {
	response := &agentv1.TryPortsResponse{}
	for _, trial := range request.Trials {
		s.asked = append(s.asked, fmt.Sprint(trial.Witness, ":", trial.Ports))
		result := &agentv1.ReachList{}
		for _, port := range trial.Ports {
			if fate, fails := s.fates[trial.Witness]; !fails {
				result.Reached = append(result.Reached, &agentv1.Reach{Port: port})
			} else if fate != unasked {
				result.Reached = append(result.Reached, &agentv1.Reach{Port: port, Error: "failed", Refused: fate == rejected})
			}
		}
		response.Results = append(response.Results, result)
	}
	return response, nil
}

func (s *scene) watch(_ bool, connections []netip.AddrPort) func() handshakes {
	seen := handshakes{arrived: map[netip.AddrPort]bool{}}
	for id, fate := range s.fates {
		for _, c := range connections {
			if c.Addr().String() == addresses[id] {
				seen.arrived[c] = fate.isCut()
			}
		}
	}
	return func() handshakes { return seen }
}

// prove describes the proof as its state, its consequence and its finding.
func (s *scene) prove(t *testing.T) string {
	t.Helper()
	result, err := s.prover.Prove(t.Context(), s.Request)
	if err != nil {
		t.Fatal(err)
	}
	p := result.Proof
	state := strings.ToLower(strings.TrimPrefix(p.State.String(), "PROOF_STATE_"))
	if p.Failure != nil {
		state = "warning"
	} else if state == "failed" && p.StillServes {
		state = "failed, but serves"
	}
	return state + ": " + p.Found
}

func TestWhoIsAsked(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   string
	}{
		"one peer":          {func(*scene) {}, "web-2:[80]"},
		"a pool of one":     {func(s *scene) { s.State.Members = nil }, ":[80]"},
		"the admitted pool": {func(s *scene) { s.rule().Cidrs, s.rule().Pools = nil, []string{"app"} }, "app-1:[80]"},
		"each named pool":   {func(s *scene) { s.rule().Pools = []string{"app", "web"} }, "web-2:[80] app-1:[80]"},
		"nobody admitted":   {func(s *scene) { s.rule().Cidrs = []string{"192.0.2.0/24"} }, ""},
		"a dropped peer": {func(s *scene) {
			s.State.Pool.Firewall.Rules = append(s.State.Pool.Firewall.Rules, &agentv1.FirewallRule{Protocol: "any", Drop: true, Pools: []string{"web"}})
		}, "app-1:[80]"},
		"a range of ports":         {func(s *scene) { s.rule().Ports[0].Last = 65535 }, "web-2:[80 9000]"},
		"without a firewall":       {func(s *scene) { s.State.Pool.Firewall = nil }, "web-2:[80]"},
		"a service that is not up": {func(s *scene) { s.open = nil }, ""},
		"a large pool with a fault": {func(s *scene) {
			s.cutAll()
			for i := range 1000 {
				s.State.Members["web"] = append(s.State.Members["web"], &agentv1.Member{MachineId: fmt.Sprint("m", i), Address: "10.0.1.1"})
			}
		}, "web-2:[80] web-2:[80] m0:[80] :[80]"},
	} {
		s := newScene(t)
		c.change(s)
		s.prove(t)
		if got := strings.Join(s.asked, " "); got != c.want {
			t.Errorf("%s: got the trials %q, want %q", name, got, c.want)
		}
	}
}

// In each case port 80 has been reached before the change.
func TestVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scene)
		want   string
	}{
		"all well":         {func(*scene) {}, "proven: port 80: reached"},
		"cut off":          {(*scene).cutAll, "failed: port 80: the machine drops the connections of web-2; likely cause: table ip filter"},
		"not published":    {func(s *scene) { s.cutAll(); s.State.Pool.PublishedPorts = nil }, "failed, but serves: port 80"},
		"for some":         {func(s *scene) { s.fates["web-2"] = rejected }, "warning: port 80: the machine rejects the connections of web-2"},
		"the peer is away": {func(s *scene) { s.fates["web-2"] = unasked }, "proven"},
		"the peer's fault": {func(s *scene) { s.fates["web-2"] = lost }, "unprovable: port 80: the packets of web-2 are lost outside"},
		"nobody admitted":  {func(s *scene) { s.rule().Cidrs = nil }, "unprovable: port 80: the rules admit no machine or server"},
		"held":             {func(s *scene) { s.cutAll(); s.Held = true }, "unprovable: port 80: not reached, but the machine is held"},
		"overloaded":       {func(s *scene) { s.cutAll(); s.open[0].full = true }, "unprovable: port 80: not reached, but its service is too busy"},
		"restarted": {func(s *scene) {
			s.cutAll()
			s.prover.listeners = func(netip.Addr) ([]listener, error) { s.open[0].inode++; return slices.Clone(s.open), nil }
		}, "unprovable: port 80: not reached, but its service stopped or restarted"},
		"a new port": {func(s *scene) { s.cutAll(); s.rule().Ports[0].Last, s.open = 9000, s.open[1:] }, "warning: port 9000"},
		"a new port during a change": {func(s *scene) { s.cutAll(); s.rule().Ports[0].Last, s.open, s.Changing = 9000, s.open[1:], true },
			"unprovable: port 9000: not reached, but a change"},
		"UDP": {func(s *scene) { s.State.Pool.PublishedPorts[0].Protocol = "udp" }, "proven: port 80: reached; UDP is not tried"},
	} {
		s := newScene(t)
		s.prove(t)
		c.change(s)
		if got := s.prove(t); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestServersThatCannotHelp(t *testing.T) {
	for kind, wantErr := range map[errs.Kind]bool{errs.Unsupported: false, errs.Unavailable: true, errs.Exhausted: true} {
		s := newScene(t)
		s.Call = func(context.Context, *agentv1.TryPortsRequest) (*agentv1.TryPortsResponse, error) {
			return nil, errs.New(kind, "no")
		}
		if result, err := s.prover.Prove(t.Context(), s.Request); result.Proof != nil || (err != nil) != wantErr {
			t.Errorf("%s: got %v and the error %v, want no proof, and an error: %v", kind, result.Proof, err, wantErr)
		}
	}
}

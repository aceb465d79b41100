package prove_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	"github.com/provisionr/provisionr/internal/machine/ntp"
	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	yes   = agentv1.ProofState_PROOF_STATE_PROVEN
	no    = agentv1.ProofState_PROOF_STATE_FAILED
	maybe = agentv1.ProofState_PROOF_STATE_UNPROVABLE
)

func TestOwnAllProven(t *testing.T) {
	w := provetest.New(t, agent.Proofs()...)
	var names []string
	for _, p := range w.Own(t.Context(), provetest.State()) {
		names = append(names, p.Assumption)
		if p.State != yes || p.Machine != "m-1" || p.Expected == "" || p.Found == "" || p.Remedy != "" {
			t.Errorf("%v", p)
		}
	}
	want := []string{"os", "packages", "files", "users", "hostname", "dns.forward", "dns.reverse", "clock", "firewall", "services", "ssh", "resolver"}
	if !slices.Equal(names, want) {
		t.Errorf("proofs %v", names)
	}
}

func TestOwnFaults(t *testing.T) {
	loopback := []netip.Addr{netip.MustParseAddr("127.0.1.1")}
	silence := provetest.Answer{Err: prove.ErrSilent}
	const ptr = "1.0.0.10.in-addr.arpa"
	for _, c := range []struct {
		name       string
		spoil      func(w *provetest.World, s *desired.State)
		assumption string
		state      agentv1.ProofState
		found      string
	}{
		{"other release", func(_ *provetest.World, s *desired.State) { s.Machine.Os.Release = "trixie" }, "os", no, "debian 12 (bookworm), Linux 6.1.0"},
		{"release by number", func(_ *provetest.World, s *desired.State) { s.Machine.Os.Release = "12" }, "os", yes, "debian 12"},
		{"minor version", func(w *provetest.World, s *desired.State) {
			w.Write(t, "etc/os-release", "ID=\"rocky\"\nVERSION_ID=\"9.4\"\n")
			s.Machine.Os.Distribution, s.Machine.Os.Release = "rocky", "9"
		}, "os", yes, "rocky 9.4"},
		{"package missing", func(w *provetest.World, _ *desired.State) { w.Run.Outcomes[0].Diff = "+zookeeper\n+vim" }, "packages", no, "package/all: +zookeeper"},
		{"file error", func(w *provetest.World, _ *desired.State) { w.Run.Outcomes[1].Err = errors.New("no space") }, "files", no, "no space"},
		{"nothing checked", func(w *provetest.World, _ *desired.State) { w.Run = nil }, "services", maybe, "not been checked"},
		{"host name", func(w *provetest.World, _ *desired.State) { w.Write(t, "proc/sys/kernel/hostname", "debian\n") }, "hostname", no, "debian"},
		{"hosts file", func(w *provetest.World, _ *desired.State) { w.Run.Outcomes[3].Diff = "x" }, "hostname", no, "hosts/hostname: x"},
		{"127.0.1.1", func(w *provetest.World, _ *desired.State) { w.Hosts["zk-1.example.internal"] = loopback }, "dns.forward", no, "programs: 127.0.1.1"},
		{"stub silent", func(w *provetest.World, _ *desired.State) { w.DNS["127.0.0.62:53 zk-1.example.internal"] = silence }, "dns.forward", no, "stub: no answer"},
		{"wrong at one server", func(w *provetest.World, _ *desired.State) {
			w.DNS["10.0.0.251:53 zk-1.example.internal"] = provetest.Answer{Data: []string{"10.0.0.9"}}
		}, "dns.forward", no, "servers: 10.0.0.9"},
		{"two addresses", func(w *provetest.World, _ *desired.State) {
			w.DNS["127.0.0.62:53 zk-1.example.internal"] = provetest.Answer{Data: []string{"10.0.0.1", "10.0.0.9"}}
		}, "dns.forward", no, "stub: 10.0.0.1, 10.0.0.9"},
		{"not in the resolver", func(w *provetest.World, _ *desired.State) {
			w.DNS["127.0.0.53:53 zk-1.example.internal"] = provetest.Answer{Err: errors.New("NXDOMAIN")}
		}, "dns.forward", no, "resolv.conf: NXDOMAIN"},
		{"resolv.conf is missing", func(w *provetest.World, _ *desired.State) {
			if err := w.Host.Remove("/etc/resolv.conf"); err != nil {
				t.Error(err)
			}
		}, "dns.forward", no, "no such file"},
		{"servers away", func(w *provetest.World, _ *desired.State) {
			w.DNS["10.0.0.250:53 zk-1.example.internal"], w.DNS["10.0.0.251:53 zk-1.example.internal"] = silence, silence
		}, "dns.forward", yes, "zk-1.example.internal is 10.0.0.1"},
		{"no address", func(_ *provetest.World, s *desired.State) { s.Machine.Address = "" }, "dns.forward", maybe, "none is known"},
		{"a server that has just started", func(w *provetest.World, _ *desired.State) {
			w.DNS["10.0.0.250:53 "+ptr] = provetest.Answer{Err: prove.ErrNotNow}
		}, "dns.reverse", yes, ""},
		{"no PTR", func(w *provetest.World, _ *desired.State) { w.DNS["10.0.0.250:53 "+ptr] = provetest.Answer{} }, "dns.reverse", no, "servers: no record"},
		{"two PTRs", func(w *provetest.World, _ *desired.State) {
			w.DNS["127.0.0.62:53 "+ptr] = provetest.Answer{Data: []string{"web-1.example.internal", "zk-1.example.internal"}}
		}, "dns.reverse", no, "stub: web-1.example.internal, zk-1.example.internal"},
		{"short name alone", func(w *provetest.World, _ *desired.State) {
			w.DNS["127.0.0.53:53 "+ptr] = provetest.Answer{Data: []string{"zk-1"}}
		}, "dns.reverse", no, "resolv.conf: zk-1"},
		{"hosts file has another name first", func(w *provetest.World, _ *desired.State) {
			w.DNS["programs 10.0.0.1"] = provetest.Answer{Data: []string{"zk-1", "zk-1.example.internal"}}
		}, "dns.reverse", no, "programs: zk-1, zk-1.example.internal"},
		{"hosts file has another name too", func(w *provetest.World, _ *desired.State) {
			w.DNS["programs 10.0.0.1"] = provetest.Answer{Data: []string{"zk-1.example.internal", "old"}}
		}, "dns.reverse", no, "programs: zk-1.example.internal, old"},
		{"programs get another address", func(w *provetest.World, _ *desired.State) { w.Hosts["zk-2.example.internal"] = loopback }, "resolver", no, "zk-2.example.internal: programs get 127.0.1.1, DNS says 10.0.0.2"},
		{"programs get another name", func(w *provetest.World, _ *desired.State) {
			w.DNS["programs 10.0.0.2"] = provetest.Answer{Data: []string{"a"}}
		}, "resolver", no, "10.0.0.2: programs get a, DNS says zk-2.example.internal"},
		{"clock shifted", func(w *provetest.World, _ *desired.State) {
			w.Clocks["10.0.0.254"] = ntp.Answer{Offset: 9987 * time.Millisecond}
		}, "clock", no, "about 10s behind 10.0.0.254"},
		{"clock ahead, may not be set", func(w *provetest.World, _ *desired.State) {
			w.Clocks["10.0.0.254"] = ntp.Answer{Offset: -250 * time.Millisecond}
			w.Write(t, "proc/1/status", "CapBnd:\t0\n")
		}, "clock", no, "about 200ms ahead of 10.0.0.254; observed only"},
		{"observed and right", func(w *provetest.World, _ *desired.State) { w.Write(t, "proc/1/status", "CapBnd:\t0\n") }, "clock", yes, "within 100ms of 10.0.0.254; observed only"},
		{"second time server", func(w *provetest.World, _ *desired.State) { delete(w.Clocks, "10.0.0.254") }, "clock", yes, "within 100ms of 10.0.0.253"},
		{"slow way", func(w *provetest.World, _ *desired.State) {
			delete(w.Clocks, "10.0.0.253")
			w.Clocks["10.0.0.254"] = ntp.Answer{Offset: 150 * time.Millisecond, RTT: 300 * time.Millisecond}
		}, "clock", maybe, "too slow"},
		{"table changed", func(w *provetest.World, _ *desired.State) { w.Run.Outcomes[4].Diff = "changed from outside" }, "firewall", no, "changed from outside"},
		{"no canary", func(w *provetest.World, _ *desired.State) { delete(w.Ports, "10.0.0.1:7447") }, "firewall", no, "does not answer on port 7447"},
		{"foreign canary", func(w *provetest.World, _ *desired.State) { w.Ports["10.0.0.1:7447"] = provetest.Port{Line: "m-9\n"} }, "firewall", no, "port 7447"},
		{"no firewall wanted", func(w *provetest.World, s *desired.State) { s.Pool.Firewall.Enabled = false }, "firewall", yes, "none"},
		{"no sshd", func(w *provetest.World, _ *desired.State) {
			w.Ports["10.0.0.1:22"] = provetest.Port{Err: syscall.ECONNREFUSED}
		}, "ssh", no, "nothing listens"},
		{"no sshd, but something", func(w *provetest.World, _ *desired.State) {
			w.Ports["10.0.0.1:22"] = provetest.Port{Line: "HTTP/1.1\n"}
		}, "ssh", no, "not sshd"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, s := provetest.New(t, agent.Proofs()...), provetest.State()
			c.spoil(w, s)
			proofs := w.Own(t.Context(), s)
			i := slices.IndexFunc(proofs, func(p *agentv1.Proof) bool { return p.Assumption == c.assumption })
			if p := proofs[i]; p.State != c.state || !strings.Contains(p.Found, c.found) || (p.State != yes && p.Remedy == "") {
				t.Errorf("got %v, want %s with %q", p, c.state, c.found)
			}
		})
	}
}

func TestPeers(t *testing.T) {
	for _, c := range []struct {
		name          string
		spoil         func(w *provetest.World, s *desired.State)
		dns, firewall agentv1.ProofState
		found         string
	}{
		{"all well", func(*provetest.World, *desired.State) {}, yes, yes, ""},
		{"canary open", func(w *provetest.World, _ *desired.State) { w.Ports["10.0.0.2:7447"] = provetest.Port{Line: "m-2\n"} }, yes, no, "port 7447 is open"},
		{"no firewall there", func(w *provetest.World, _ *desired.State) {
			w.Ports["10.0.0.2:7447"] = provetest.Port{Err: syscall.ECONNREFUSED}
		}, yes, no, "port 7447 is open"},
		{"another machine has the address", func(w *provetest.World, _ *desired.State) { w.Ports["10.0.0.2:7446"] = provetest.Port{Line: "m-9\n"} }, yes, no, "answers for another machine"},
		{"agent without the port", func(w *provetest.World, _ *desired.State) {
			w.Ports["10.0.0.2:7446"] = provetest.Port{Err: os.ErrDeadlineExceeded}
		}, yes, yes, ""},
		{"only the agent's port", func(_ *provetest.World, s *desired.State) { s.Pool.Firewall.Rules = nil }, yes, yes, ""},
		{"silent although ready", func(w *provetest.World, _ *desired.State) {
			w.Ports["10.0.0.2:2888"] = provetest.Port{Err: os.ErrDeadlineExceeded}
		}, yes, no, "port 2888 does not answer"},
		{"silent and not ready", func(w *provetest.World, s *desired.State) {
			delete(w.Ports, "10.0.0.2:2888")
			s.Members["zk"][1].Ready = false
		}, yes, maybe, "does not answer"},
		{"no rule to try", func(_ *provetest.World, s *desired.State) {
			s.Pool.Firewall.Rules = []*agentv1.FirewallRule{{Protocol: "tcp", Drop: true, Ports: []*agentv1.PortRange{{First: 1, Last: 65535}}, Pools: []string{"zk"}}}
		}, yes, maybe, "silence proves nothing"},
		{"egress keeps from trying", func(_ *provetest.World, s *desired.State) {
			s.Pool.Firewall.Egress = []*agentv1.FirewallRule{{Protocol: "tcp", Ports: []*agentv1.PortRange{{First: 443, Last: 443}}, Cidrs: []string{"0.0.0.0/0"}}}
		}, yes, maybe, "egress rules"},
		{"peer's name", func(w *provetest.World, _ *desired.State) {
			w.DNS["127.0.0.62:53 zk-2.example.internal"] = provetest.Answer{}
		}, no, yes, "stub: no record"},
		{"holder of this machine's slot", func(w *provetest.World, s *desired.State) {
			s.Machine.Fqdn = "zk-2.example.internal"
			w.Hosts[s.Machine.Fqdn] = []netip.Addr{netip.MustParseAddr("10.0.0.1")}
			w.DNS["127.0.0.53:53 "+s.Machine.Fqdn] = provetest.Answer{Data: []string{"10.0.0.1"}}
		}, yes, yes, ""},
		{"peer's address", func(w *provetest.World, _ *desired.State) {
			w.DNS["10.0.0.250:53 2.0.0.10.in-addr.arpa"] = provetest.Answer{}
		}, no, yes, "servers: no record"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, s := provetest.New(t, agent.Proofs()...), provetest.State()
			c.spoil(w, s)
			proofs := w.Peers(t.Context(), s)
			if len(proofs) != 2 || proofs[0].Assumption != "peer.dns" || proofs[1].Assumption != "peer.firewall" {
				t.Fatalf("got %v", proofs)
			}
			for i, want := range []agentv1.ProofState{c.dns, c.firewall} {
				p := proofs[i]
				if p.State != want || p.Machine != "m-2" || (want != yes && !strings.Contains(p.Found, c.found)) {
					t.Errorf("got %v, want %s with %q", p, want, c.found)
				}
			}
		})
	}
}

func TestPeerFailureOutlastsReadiness(t *testing.T) {
	w, s := provetest.New(t, agent.Proofs()...), provetest.State()
	for i, round := range []struct {
		ready bool
		port  error
		want  agentv1.ProofState
	}{
		{true, os.ErrDeadlineExceeded, no},
		{false, os.ErrDeadlineExceeded, no},
		{false, os.ErrDeadlineExceeded, no},
		{false, syscall.ECONNREFUSED, yes},
		{false, os.ErrDeadlineExceeded, maybe},
	} {
		s.Members["zk"][1].Ready, w.Ports["10.0.0.2:2888"] = round.ready, provetest.Port{Err: round.port}
		if got := w.Peers(t.Context(), s)[1].State; got != round.want {
			t.Errorf("round %d: got %s, want %s", i, got, round.want)
		}
	}
}

// A denied port is known by its silence, which takes no longer to tell than need be.
func TestSilenceIsSoonTold(t *testing.T) {
	for name, c := range map[string]struct {
		round, least, most time.Duration
	}{
		"near": {time.Millisecond, prove.MinSilence, prove.MinSilence},
		"far":  {30 * time.Millisecond, 600 * time.Millisecond, 600 * time.Millisecond},
		"slow": {300 * time.Millisecond, prove.ProbeTimeout, prove.ProbeTimeout},
	} {
		w := provetest.New(t, agent.Proofs()...)
		synctest.Test(t, func(t *testing.T) {
			w.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
				if strings.HasSuffix(address, ":7447") {
					<-ctx.Done()
					return nil, &net.OpError{Op: "dial", Err: ctx.Err()}
				}
				time.Sleep(c.round)
				return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			}
			s := provetest.State()
			began := time.Now()
			v := w.Peers(t.Context(), s)[1]
			if took := time.Since(began); v.State != yes || took < c.least || took > c.most {
				t.Errorf("%s: %v after %s", name, v, took)
			}
		})
	}
}

func TestSilenceIsReusedOnlyIfThePeerAnswers(t *testing.T) {
	w := provetest.New(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := prove.WithRecent(t.Context(), new(prove.Recent))
		for i, round := range []struct {
			up   bool
			took time.Duration
		}{{false, prove.ProbeTimeout}, {true, prove.MinSilence}, {true, 0}, {false, prove.ProbeTimeout}} {
			w.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
				if round.up && !strings.HasSuffix(address, ":7447") {
					return nil, syscall.ECONNREFUSED
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}
			began := time.Now()
			v := w.Peers(ctx, provetest.State())[1]
			if took := time.Since(began); (v.State == yes) != round.up || took != round.took {
				t.Errorf("round %d: got %v after %s, want %+v", i, v, took, round)
			}
		}
	})
}

func TestSampleLooksAtEveryMachineEquallyOften(t *testing.T) {
	for _, size := range []int{1, 2, 20, 21, 50} {
		seen := make(map[string]int)
		for own := 1; own <= size; own++ {
			s := &desired.State{Machine: &agentv1.MachineComponent{MachineId: fmt.Sprint(own), Index: uint32(own), Pool: "p"}, Members: map[string][]*agentv1.Member{}}
			for i := 1; i <= size; i++ {
				s.Members["p"] = append(s.Members["p"], &agentv1.Member{Index: uint32(i), MachineId: fmt.Sprint(i), Address: "10.0.0.1"})
			}
			for _, m := range prove.Sample(s) {
				if m.MachineId == fmt.Sprint(own) {
					t.Errorf("size %d: machine %d looks at itself", size, own)
				}
				seen[m.MachineId]++
			}
		}
		want := min(size-1, roster.AllPeers-1)
		if size > roster.AllPeers {
			want = roster.RingPeers
		}
		for id, n := range seen {
			if n != want {
				t.Errorf("size %d: machine %s is looked at by %d, want %d", size, id, n, want)
			}
		}
	}
}

func TestSetIsBoundedInTime(t *testing.T) {
	w := provetest.New(t, agent.Proofs()...)
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		w.Exchange = func(ctx context.Context, _, _ string, _ uint16) ([]string, error) { return nil, hang(ctx) }
		w.Lookup = func(ctx context.Context, _ string) ([]netip.Addr, error) { return nil, hang(ctx) }
		w.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) { return nil, hang(ctx) }
		w.Time = func(ctx context.Context, _ string) (ntp.Answer, error) { return ntp.Answer{}, hang(ctx) }
		w.Results = func(ctx context.Context) (*converge.Run, error) { return nil, hang(ctx) }
		before := time.Now()
		w.Own(t.Context(), provetest.State())
		w.Peers(t.Context(), provetest.State())
		if took := time.Since(before); took > 2*prove.Timeout {
			t.Errorf("two sets took %s", took)
		}
	})
}

// A real time server that is ten seconds wrong makes the proof fail, on a machine that may set its clock and on one that may not.
func TestClockBesideARealServer(t *testing.T) {
	for _, c := range []struct {
		offset time.Duration
		bound  string
		state  agentv1.ProofState
		found  string
	}{
		{0, "000001ffffffffff", yes, "within 100ms of"},
		{10 * time.Second, "000001ffffffffff", no, "about 10s behind"},
		{-10 * time.Second, "0", no, "observed only"},
	} {
		conn, err := net.ListenPacket("udp4", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error)
		go func() { served <- (&ntp.Responder{Offset: c.offset}).Serve(ctx, conn) }()
		w, s := provetest.New(t, agent.Proofs()...), provetest.State()
		w.Time = ntp.Query
		w.Write(t, "proc/1/status", "CapBnd:\t"+c.bound+"\n")
		s.Machine.NtpServers = []string{conn.LocalAddr().String()}
		if v := w.Clock(t.Context(), s); v.State != c.state || !strings.Contains(v.Found, c.found) {
			t.Errorf("server off by %s: %v", c.offset, v)
		}
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}

func TestClockRemembersOnlyItsCurrentServers(t *testing.T) {
	w, s := provetest.New(t, agent.Proofs()...), provetest.State()
	s.Machine.NtpServers = []string{"192.0.2.1"}
	w.Time = func(context.Context, string) (ntp.Answer, error) { return ntp.Answer{}, nil }
	w.Clock(t.Context(), s)
	w.Time = func(context.Context, string) (ntp.Answer, error) { return ntp.Answer{}, context.DeadlineExceeded }
	for server, proven := range map[string]bool{"192.0.2.1": true, "192.0.2.2": false} {
		s.Machine.NtpServers = []string{server}
		if v := w.Clock(t.Context(), s); (v.State == yes) != proven {
			t.Errorf("with the silent server %s: %v", server, v)
		}
	}
}

// TestEveryNameHasItsProof ties the list in agent.proto to the code.
func TestEveryNameHasItsProof(t *testing.T) {
	count := map[agentv1.Proof_Name]int{}
	for _, q := range agent.Proofs() {
		count[q.Name]++
	}
	_, s := asking(t)
	for _, q := range prove.AboutPeers(s) {
		count[q.Name]++
	}
	for n := agentv1.Proof_Name(1); int(n) < len(agentv1.Proof_Name_name); n++ {
		if count[n] != 1 {
			t.Errorf("%s has %d proofs, want 1", n, count[n])
		}
	}
}

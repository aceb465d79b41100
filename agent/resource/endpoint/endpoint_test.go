package endpoint

import (
	"context"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Each case lists one socket on port 53 in /proc/net, and proves twice that the port is open at the machine's address, 10.0.0.7.
// Addresses are in the kernel's hexadecimal form: 0700000A is 10.0.0.7, 0100007F is 127.0.0.1, and 3E00007F is the agent's own DNS
// stub, which is ignored.
//
// The prover dials only if the list is inconclusive, and caches only a success on [::]. A closed port fails the proof only if a TCP
// socket is bound to the wrong address.
func TestProve(t *testing.T) {
	const anyIPv6 = "00000000000000000000000000000000"
	for name, tt := range map[string]struct {
		table, bound string // the file in /proc/net, and the socket's address
		dialError    error
		found        string // expected in the proof's text
		open, fails  bool   // whether the port is reported open, and whether the proof fails
		dials        int    // connections expected for both proofs together
	}{
		"all addresses":   {table: "tcp", bound: "00000000", open: true},
		"its own address": {table: "tcp", bound: "0700000A", open: true},
		"both families":   {table: "tcp6", bound: anyIPv6, open: true, dials: 1},
		"forwarded":       {table: "tcp", bound: "0100007F", open: true, dials: 2},
		"only IPv6":       {table: "tcp6", bound: anyIPv6, dialError: syscall.ECONNREFUSED, found: "only on [::]:53", fails: true, dials: 2},
		"only loopback":   {table: "tcp", bound: "0100007F", dialError: syscall.ECONNREFUSED, found: "only on 127.0.0.1:53", fails: true, dials: 2},
		"overloaded":      {table: "tcp6", bound: anyIPv6, dialError: context.DeadlineExceeded, found: "does not answer", dials: 2},
		"only our stub":   {table: "tcp", bound: "3E00007F", dialError: syscall.ECONNREFUSED, found: "nothing listens", dials: 2},
		"UDP":             {table: "udp6", bound: anyIPv6, open: true},
		"UDP on loopback": {table: "udp", bound: "0100007F", found: "only on 127.0.0.1:53"},
	} {
		t.Run(name, func(t *testing.T) {
			h, _, _ := hosttest.New(t)
			protocol, listening := tt.table[:3], map[string]string{"tcp": "0A", "udp": "07"}
			hosttest.Write(t, h, "/proc/net/tcp", "")
			hosttest.Write(t, h, "/proc/net/udp", "")
			hosttest.Write(t, h, "/proc/net/"+tt.table, "0: "+tt.bound+":0035 00000000:0000 "+listening[protocol]+" 0:0 0:0 0 0 0 4711 1\n")
			p, dials := New(&h), 0
			p.dial = func(context.Context, string, string) (net.Conn, error) {
				dials++
				conn, _ := net.Pipe()
				return conn, tt.dialError
			}
			s := &desired.State{
				Machine: &agentv1.MachineComponent{Address: "10.0.0.7"},
				Pool:    &agentv1.PoolComponent{PublishedPorts: []*agentv1.PublishedPort{{Protocol: protocol, Port: 53}}},
			}
			p.Prove(t.Context(), s)
			got := p.Prove(t.Context(), s)[0]
			fails := got.State == agentv1.ProofState_PROOF_STATE_FAILED
			if got.GetHolds() != tt.open || fails != tt.fails || !strings.Contains(got.Found, tt.found) || dials != tt.dials {
				t.Errorf("got %v after %d connections, want %+v", got, dials, tt)
			}
		})
	}
}

func TestSocketOfAnotherProtocolOrPortDoesNotCount(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/proc/net/udp", "0: 00000000:0035 00000000:0000 07 0:0 0:0 0 0 0 4711 1\n") // port 53
	hosttest.Write(t, h, "/proc/net/tcp", "0: 00000000:0050 00000000:0000 0A 0:0 0:0 0 0 0 4712 1\n") // port 80
	p := New(&h)
	p.dial = func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	s := &desired.State{
		Machine: &agentv1.MachineComponent{Address: "10.0.0.7"},
		Pool:    &agentv1.PoolComponent{PublishedPorts: []*agentv1.PublishedPort{{Protocol: "tcp", Port: 53}}},
	}
	if got := p.Prove(t.Context(), s)[0]; got.GetHolds() {
		t.Errorf("got %v, want TCP port 53 to be closed", got)
	}
}

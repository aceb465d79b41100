package stub

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// setWeb gives the stub a desired state with a pool web of the given size, and with cluster as its DNS server.
func setWeb(t *testing.T, s *Stub, size uint32, cluster *server) {
	var members []*agentv1.Member
	for i := uint32(1); i <= size; i++ {
		members = append(members, &agentv1.Member{Index: i, Fqdn: fmt.Sprintf("web-%d.p.internal", i), Address: fmt.Sprint("10.88.0.", i)})
	}
	machine := &agentv1.MachineComponent{Pool: "web", Zones: []string{"p.internal"}, DnsServers: []string{cluster.addr.String()}}
	if err := s.Set(&desired.State{Machine: machine, Members: map[string][]*agentv1.Member{"web": members}}); err != nil {
		t.Error(err)
	}
}

// The stub knows 30 machines, and the lagging server knows none. A query for web-31 makes the stub fetch the newer state, and succeeds.
func TestFirstLookupOfANewPeerSucceeds(t *testing.T) {
	behind := startFakeServer(t, failWith(dns.RcodeNameError))
	s := newIdleStub(t)
	s.cfg.Addr = netip.MustParseAddrPort("127.0.0.1:0")
	s.OnMissingPeer(func() { setWeb(t, s, 31, behind) })
	addr := run(t, s)
	for _, c := range []struct {
		name string
		kind uint16
		want string
	}{
		{"web-31.p.internal", dns.TypeA, "NOERROR 10.88.0.31"},
		{"31.0.88.10.in-addr.arpa", dns.TypePTR, "NOERROR web-31.p.internal."},
		{"web-32.p.internal", dns.TypeA, "NXDOMAIN"},
	} {
		setWeb(t, s, 30, behind)
		if got := summary(ask(t, "udp", addr, c.name, c.kind)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// While the servers are down, a cached NXDOMAIN for a machine of a large pool becomes SERVFAIL, because the machine may have joined
// since.
func TestOldDenialOfAPeerIsNotRepeatedWithoutServers(t *testing.T) {
	cluster := startFakeServer(t, failWith(dns.RcodeNameError))
	s, addr := startStub(t, nil)
	setWeb(t, s, 30, cluster)
	ask(t, "udp", addr, "web-31.p.internal", dns.TypeA)
	cluster.stop()
	if got := summary(ask(t, "udp", addr, "web-31.p.internal", dns.TypeA)); got != "SERVFAIL" {
		t.Errorf("got %s, want SERVFAIL", got)
	}
}

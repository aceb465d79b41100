package stub

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/dnsserver"
)

// startRelay starts a relay, and returns its addresses for "udp" and "tcp". Its upstream resolves every name to 192.0.2.2.
func startRelay(t *testing.T, agent, cluster *server) map[string]string {
	t.Helper()
	upstreams := []netip.AddrPort{startFakeServer(t, answerWith("192.0.2.2")).addr}
	saved, _ := startStub(t, nil)
	setState(t, saved, cluster)
	cfg := Config{Addr: agent.addr, Logger: slog.New(slog.DiscardHandler), Upstreams: func() []netip.AddrPort { return upstreams }}
	relay, err := NewRelay(cfg, func() *desired.State { return saved.snapshot.Load().replica.state })
	udp, udpErr := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	tcp, tcpErr := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err := errors.Join(err, udpErr, tcpErr); err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- relay.Run(t.Context(), dnsserver.Sockets{UDP: udp, TCP: tcp}) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return map[string]string{"udp": udp.LocalAddr().String(), "tcp": tcp.Addr().String()}
}

// The relay is the DNS resolver that a machine's programs use, and normally passes their queries to the agent. Without the agent, it
// sends outside names to the upstream, and the cluster's names (p.internal) to the cluster's servers. If those give no positive answer,
// it uses the agent's saved state, in which zk.p.internal is 10.88.0.2 and db.p.internal does not exist.
func TestRelay(t *testing.T) {
	hung, stopped := startFakeServer(t, silent), &server{addr: netip.MustParseAddrPort("127.0.0.1:0")}
	for name, c := range map[string]struct {
		agent, cluster *server
		ask, want      string
	}{
		"the agent answers":                    {startFakeServer(t, answerWith("192.0.2.9")), hung, "db.p.internal", "NOERROR 192.0.2.9"},
		"an outside name without the agent":    {stopped, hung, "example.com", "NOERROR 192.0.2.2"},
		"an outside name with a hung agent":    {hung, hung, "example.com", "NOERROR 192.0.2.2"},
		"the pool without agent and servers":   {hung, hung, "zk.p.internal", "NOERROR 10.88.0.2"},
		"the servers know newer members":       {stopped, startFakeServer(t, answerWith("10.88.0.7")), "zk.p.internal", "NOERROR 10.88.0.7"},
		"the servers have dropped the pool":    {stopped, startFakeServer(t, failWith(dns.RcodeNameError)), "zk.p.internal", "NOERROR 10.88.0.2"},
		"a cluster's name never goes upstream": {stopped, stopped, "db.p.internal", "SERVFAIL"},
	} {
		t.Run(name, func(t *testing.T) {
			for network, addr := range startRelay(t, c.agent, c.cluster) {
				if got := summary(ask(t, network, addr, c.ask, dns.TypeA)); got != c.want {
					t.Errorf("over %s: %s, want %s", network, got, c.want)
				}
			}
		})
	}
}

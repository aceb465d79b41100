package trial

import (
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestAllowedPortMustNotListenOnlyOnLocalhost(t *testing.T) {
	listens := func(address string) string { return "0: " + address + ":0050 00000000:0000 0A 0:0 0:0 0 0 0 7\n" }
	for _, c := range []struct {
		table string
		last  uint32
		fails bool
	}{
		{listens("0100007F"), 80, true},
		{listens("0100007F"), 90, false},
		{listens("0100007F") + listens("0200000A"), 80, false},
		{"", 80, false},
	} {
		h, _, _ := hosttest.New(t)
		hosttest.Write(t, h, "/proc/net/tcp", c.table)
		hosttest.Write(t, h, "/proc/net/udp", "")
		rule := &agentv1.FirewallRule{Protocol: "tcp", Ports: []*agentv1.PortRange{{First: 80, Last: c.last}}}
		s := &desired.State{Pool: &agentv1.PoolComponent{Firewall: &agentv1.Firewall{Rules: []*agentv1.FirewallRule{rule}}}}
		if v := failIfLocal(s, &h, prove.Proven(expected, "")); (v.Failure != nil) != c.fails {
			t.Errorf("%+v: got %+v", c, v)
		}
	}
}

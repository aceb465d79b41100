package firewall

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// TestFirewalldLeavesTheDecisionToOurTable checks when the agent installs the policies that make firewalld accept all traffic, so that
// only the agent's nftables table filters it.
func TestFirewalldLeavesTheDecisionToOurTable(t *testing.T) {
	for _, c := range []struct {
		name, distribution                 string
		change                             func(*desired.State)
		hadTable                           bool
		wantInputPolicy, wantForwardPolicy bool
	}{
		{name: "a new machine", distribution: "debian", wantInputPolicy: true},
		{name: "installed later", distribution: "rocky", hadTable: true, wantInputPolicy: true},
		{name: "beside the table of an earlier release", distribution: "debian", hadTable: true},
		{name: "a relay", distribution: "rocky", wantInputPolicy: true, wantForwardPolicy: true,
			change: func(s *desired.State) { s.Machine.Vpn = &agentv1.VpnMember{Relay: true} }},
		{name: "run by the pool", distribution: "rocky",
			change: func(s *desired.State) { s.Pool.Services = []*agentv1.Service{{Name: firewalldUnit, Running: true}} }},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, commands, units := hosttest.New(t)
			k, s := &fakeKernel{}, state(nil)
			commands.On("nft", k.nft)
			commands.Answer("firewall-cmd", "")
			units.Set(firewalldUnit, host.Unit{Load: "loaded", Active: "active"})
			hosttest.Write(t, h, firewalldConf, "")
			if c.hadTable {
				hosttest.Write(t, h, rulesPath, "")
			}
			s.Machine.Os = &agentv1.OperatingSystem{Distribution: c.distribution}
			if c.change != nil {
				c.change(s)
			}
			f := newFirewall(t, &h, k, s)
			undo, err := f.guard().Undo(t.Context())
			undoReloads := slices.ContainsFunc(undo.Commands, func(c []string) bool { return slices.Equal(c, reloadFirewalld) })
			if err != nil || undoReloads != c.wantInputPolicy {
				t.Errorf("a rollback would run %q, %v; want a reload of firewalld: %v", undo.Commands, err, c.wantInputPolicy)
			}
			checkAndApply(t, f, "")
			input, forward := conffile.Exists(&h, inputPolicy), conffile.Exists(&h, forwardPolicy)
			reloaded := slices.Contains(commands.Lines(), "firewall-cmd --reload")
			if input != c.wantInputPolicy || forward != c.wantForwardPolicy || reloaded != input {
				t.Errorf("input %v, forward %v, reloaded %v; want input %v, forward %v",
					input, forward, reloaded, c.wantInputPolicy, c.wantForwardPolicy)
			}
			if text, _ := h.ReadFile(unitPath); strings.Contains(string(text), "chcon") != (c.distribution == "rocky") {
				t.Errorf("want chcon only on rocky; the boot unit of %s is:\n%s", c.distribution, text)
			}

			s.Pool.Firewall.Enabled = false
			checkAndApply(t, newFirewall(t, &h, k, s), "")
			if conffile.Exists(&h, inputPolicy) || conffile.Exists(&h, forwardPolicy) {
				t.Error("without our table, firewalld still accepts everything")
			}
		})
	}
}

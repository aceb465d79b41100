package sshport

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Extra returns the ports, besides the manifest's SSH port, that the firewall opens because the machine's own sshd configuration uses
// them. It ignores port 22, loopback addresses and the agent's own files. The command line and a socket unit override Port.
func TestExtraPortsFollowTheMachine(t *testing.T) {
	const socket = "/etc/systemd/system/ssh.socket"
	for name, c := range map[string]struct {
		// config is the content of sshd_config. path and content describe an optional second file.
		config, path, content string
		want                  []uint16
	}{
		"the default": {config: "#Port 2222\nPort 22"},
		"two ports":   {config: "Port 2222 # ours\nport=2223", want: []uint16{2222, 2223}},
		"addresses":   {config: "Port 2200\nListenAddress [::]:2222\nListenAddress 127.0.0.1", want: []uint16{2222}},
		// The test's desired state has its own firewall rule for port 2888.
		"a port with a rule":  {config: "Port 2888"},
		"no port":             {config: "Port 70000\nPort\nInclude / ["},
		"includes in a loop":  {"Include site", "/etc/ssh/site", "Port 2222\nInclude site", []uint16{2222}},
		"the agent's drop-in": {"", ConfigDir + "/10-provisionr.conf", "Port 2222", nil},
		"the command line":    {"Port 2200", "/etc/default/ssh", `SSHD_OPTS="-4 -p 2222"`, []uint16{2222}},
		"a socket":            {"Port 2200", socket + ".d/port.conf", "ListenStream=2201\nListenStream=\nListenStream=2222", []uint16{2222}},
	} {
		h, _, _ := hosttest.New(t)
		hosttest.Write(t, h, ConfigPath, c.config)
		if c.path != "" {
			hosttest.Write(t, h, c.path, c.content)
		}
		if err := conffile.ApplyLink(&h, "/etc/systemd/system/sockets.target.wants/ssh.socket", socket, nil); err != nil {
			t.Fatal(err)
		}
		if got := Extra(provetest.State(), &h); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// Safeguard: A port that has left sshd's configuration stays open until sshd has left it too.
func TestFormerPortStaysOpenWhileSSHDListens(t *testing.T) {
	for program, want := range map[string][]uint16{"sshd": {2200}, "nginx": nil} {
		h, _, _ := hosttest.New(t)
		hosttest.Write(t, h, FirewallRecordPath, `{"sshPorts":[2200,2201]}`)
		hosttest.Write(t, h, "/proc/net/tcp", "0: 00000000:0898 00000000:0000 0A 0:0 0:0 0 0 0 77\n")
		hosttest.Write(t, h, "/proc/net/udp", "")
		hosttest.Write(t, h, "/proc/7/comm", program)
		if err := conffile.ApplyLink(&h, "/proc/7/fd/3", "socket:[77]", nil); err != nil {
			t.Fatal(err)
		}
		if got := Extra(provetest.State(), &h); !slices.Equal(got, want) {
			t.Errorf("while %s listens: got %v, want %v", program, got, want)
		}
	}
}

func TestOwnPortIsOpenedUnlessARuleAllowsExactlyIt(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, ConfigPath, "Port 2222")
	exact, wider := []*agentv1.PortRange{{First: 2222, Last: 2222}}, []*agentv1.PortRange{{First: 2222, Last: 2300}}
	for rule, want := range map[*agentv1.FirewallRule]bool{
		{Protocol: "tcp", Ports: exact}:             false,
		{Protocol: "udp", Ports: exact}:             true,
		{Protocol: "tcp", Ports: wider}:             true,
		{Protocol: "tcp", Ports: exact, Drop: true}: true,
	} {
		s := provetest.State()
		s.Pool.Firewall.Rules = []*agentv1.FirewallRule{rule}
		if got := slices.Contains(Extra(s, &h), 2222); got != want {
			t.Errorf("with the rule %v: opened = %t, want %t", rule, got, want)
		}
	}
}

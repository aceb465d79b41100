package sshd

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// Each case gives sshd's systemd units, followed by the expected detection result, problem, jobs for a reload with a new listen
// address, and commands for a rollback.
func TestDetect(t *testing.T) {
	none := host.Unit{Load: "not-found", Active: "inactive"}
	idle := host.Unit{Load: "loaded", Active: "inactive", File: "disabled"}
	for _, c := range []struct {
		name     string
		units    map[string]host.Unit
		want     daemon
		state    string
		reload   string
		commands string
	}{
		{"debian", map[string]host.Unit{"ssh.service": up, "ssh.socket": idle, "sshd.service": up}, daemon{service: "ssh.service", running: true, enabled: true}, "",
			"reload-or-restart ssh.service", "systemctl reload-or-restart ssh.service"},
		{"fedora", map[string]host.Unit{"sshd.service": up, "sshd.socket": idle}, daemon{service: "sshd.service", running: true, enabled: true}, "",
			"reload-or-restart sshd.service", "systemctl reload-or-restart sshd.service"},
		{"ubuntu, nobody connected yet", map[string]host.Unit{"ssh.service": idle, "ssh.socket": up}, daemon{service: "ssh.service", socket: "ssh.socket", enabled: true}, "",
			"daemon-reload, restart ssh.socket", "systemctl daemon-reload; systemctl stop ssh.service; systemctl restart ssh.socket"},
		{"ubuntu, in use", map[string]host.Unit{"ssh.service": {Load: "loaded", Active: "active", File: "disabled"}, "ssh.socket": up}, daemon{service: "ssh.service", socket: "ssh.socket", running: true, enabled: true}, "",
			"daemon-reload, stop ssh.service, restart ssh.socket", "systemctl daemon-reload; systemctl stop ssh.service; systemctl restart ssh.socket"},
		{"stopped", map[string]host.Unit{"ssh.service": {Load: "loaded", Active: "inactive", File: "enabled"}}, daemon{service: "ssh.service", enabled: true}, "ssh.service is not running",
			"reload-or-restart ssh.service", "systemctl reload-or-restart ssh.service"},
		{"not at boot", map[string]host.Unit{"ssh.service": {Load: "loaded", Active: "active", File: "disabled"}}, daemon{service: "ssh.service", running: true}, "sshd is not started at boot",
			"reload-or-restart ssh.service", "systemctl reload-or-restart ssh.service"},
		{"not installed", nil, daemon{}, "sshd is not installed", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _, u := hosttest.New(t)
			for name, unit := range c.units {
				u.Set(name, unit)
			}
			got, err := detect(func(name string) (host.Unit, error) {
				if unit, ok := c.units[name]; ok {
					return unit, nil
				}
				return none, nil
			})
			if diff := cmp.Diff(c.want, got, cmp.AllowUnexported(daemon{})); err != nil || diff != "" {
				t.Errorf("%v\n%s", err, diff)
			}
			if got.problem() != c.state {
				t.Errorf("state = %q, want %q", got.problem(), c.state)
			}
			if err := got.reload(t.Context(), &h, true); (err != nil) != (c.units == nil) || strings.Join(u.Log(), ", ") != c.reload {
				t.Errorf("reload: %q, %v, want %q", u.Log(), err, c.reload)
			}
			var lines []string
			for _, command := range got.commands() {
				lines = append(lines, strings.Join(command, " "))
			}
			if strings.Join(lines, "; ") != c.commands {
				t.Errorf("commands = %q, want %q", lines, c.commands)
			}
		})
	}
}

func TestEnsure(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set("ssh.service", host.Unit{Load: "loaded"})
	if err := (daemon{service: "ssh.service"}).ensure(t.Context(), &h); err != nil || !slices.Equal(u.Log(), []string{"enable ssh.service", "start ssh.service"}) {
		t.Errorf("jobs = %q, %v, want enable and start", u.Log(), err)
	}
}

func TestIncluded(t *testing.T) {
	for config, want := range map[string]bool{
		"": false, "# x\n\nInclude /etc/ssh/sshd_config.d/*.conf\nPort 22\n": true, "Port 22\nInclude /etc/ssh/sshd_config.d/*.conf\n": false,
		"include \"/etc/ssh/sshd_config.d/*.conf\"": true, "Include=/etc/ssh/other.conf /etc/ssh/sshd_config.d/*.conf": true,
		"Include /etc/ssh/other.conf\nInclude sshd_config.d/*.conf\n": true,
	} {
		if included(config) != want {
			t.Errorf("%q: want %v", config, want)
		}
	}
}

func FuzzIncluded(f *testing.F) {
	f.Add("Port 22\nInclude /etc/ssh/sshd_config.d/*.conf\n")
	f.Fuzz(func(t *testing.T, config string) {
		once := withInclude(config)
		block, rest := cutOSLogin(config)
		if !included(once) || withInclude(once) != once || !strings.HasPrefix(once, block) || !strings.HasSuffix(once, rest) {
			t.Errorf("%q became %q", config, once)
		}
	})
}

package pkg

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// TestPolicy runs the agent's policy-rc.d script, which keeps packages from starting services during their installation. It must deny
// (exit code 101) starting or restarting a unit that was not running, and allow everything else. For the fake systemctl, only
// running.service is active.
func TestPolicy(t *testing.T) {
	dir := t.TempDir()
	script := strings.NewReplacer(ranDir, filepath.Join(dir, "ran"), deniedDir, filepath.Join(dir, "denied")).Replace(policy)
	for name, content := range map[string]string{"policy": script, "systemctl": "#!/bin/sh\n[ \"$1\" = try-restart ] && echo $2 >>" + dir + "/restarted\n[ \"$3\" = running.service ]\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		unit, action string
		want         int
	}{
		{"new.service", "start", 101},
		{"stopped.service", "restart", 101},
		{"new.service", "stop", 0},
		{"new.service", "start", 101},
		{"running.service", "restart", 0},
		{"running.service", "stop", 0},
	} {
		cmd := exec.Command("/bin/sh", filepath.Join(dir, "policy"), c.unit, c.action)
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
		_ = cmd.Run() // the exit code is what is looked at
		if got := cmd.ProcessState.ExitCode(); got != c.want {
			t.Errorf("%s %s: exit %d, want %d", c.action, c.unit, got, c.want)
		}
	}
	expectDenied := func(want ...string) {
		t.Helper()
		entries, err := os.ReadDir(filepath.Join(dir, "denied"))
		var got []string
		for _, e := range entries {
			got = append(got, e.Name())
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("noted as denied: %q, want %q, %v", got, want, err)
		}
	}
	expectDenied("new.service")
	// Imitate deb-systemd-invoke with several units: it calls the policy through a shell, and stops at the first denial.
	invoke := filepath.Join(dir, "deb-systemd-invoke")
	if err := os.WriteFile(invoke, []byte("#!/bin/sh\nsh -c \""+dir+"/policy $2 $1; exit\"\n:\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, action := range []string{"start", "restart"} {
		several := exec.Command(invoke, action, "two.socket", "two.service")
		several.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
		if out, err := several.CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s of several units: %v %s", action, err, out)
		}
	}
	expectDenied("new.service", "two.service", "two.socket")
	if restarted, err := os.ReadFile(filepath.Join(dir, "restarted")); err != nil || string(restarted) != "two.socket\ntwo.service\n" {
		t.Errorf("try-restart ran for %q, %v, want both units", restarted, err)
	}
	// A unit that its own upgrade has stopped may start again.
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\nexit 3\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sh", filepath.Join(dir, "policy"), "running.service", "start")
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("start after stop: %v %s", err, out)
	}
}

// Units that policy-rc.d blocked are started afterwards, unless they are disabled, static, or listed as the pool's services.
func TestDaemons(t *testing.T) {
	h, _, units := hosttest.New(t)
	for name, file := range map[string]string{"web.service": "enabled", "old8.2": "generated", "off.service": "disabled", "own.service": "enabled", "part.service": "static"} {
		units.Set(unitName(name), host.Unit{Load: "loaded", Active: "inactive", File: file})
		hosttest.Write(t, h, deniedDir+"/"+name, "")
	}
	d := newDaemons(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{{Name: "own"}}}}, &h)
	if diff, err := d.Check(t.Context()); err != nil || diff.Diff != "installed, and not started yet: off.service, old8.2, part.service, web.service" {
		t.Errorf("Check = %q, %v, want all units but own.service", diff.Diff, err)
	}
	if err := d.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"web.service": "active", "old8.2.service": "active", "off.service": "inactive", "own.service": "inactive", "part.service": "inactive"} {
		if u, err := h.Units.Unit(t.Context(), name); err != nil || u.Active != want {
			t.Errorf("%s is %s, %v, want %s", name, u.Active, err, want)
		}
	}
	if diff, err := d.Check(t.Context()); err != nil || !diff.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", diff.Diff, err)
	}
}

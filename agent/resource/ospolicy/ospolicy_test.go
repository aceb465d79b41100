package ospolicy_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/ospolicy"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func write(t *testing.T, h *host.Host, name, content string) {
	t.Helper()
	path := filepath.Join(h.Root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func read(h *host.Host, name string) string {
	content, _ := os.ReadFile(filepath.Join(h.Root, name)) // a missing file reads as empty
	return string(content)
}

// mustConverge converges and returns what the first check found.
func mustConverge(t *testing.T, h *host.Host, m *agentv1.MachineComponent, p *agentv1.OsPolicy) string {
	t.Helper()
	var found []string
	for _, r := range ospolicy.New(&desired.State{Machine: m, Pool: &agentv1.PoolComponent{OsPolicy: p}}, h) {
		d, err := r.Check(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if d.Empty() {
			continue
		}
		found = append(found, d.Diff)
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
		}
	}
	return strings.Join(found, "\n")
}

func TestUpgrades(t *testing.T) {
	h, _, units := hosttest.New(t)
	debian := &agentv1.MachineComponent{}
	mustConverge(t, &h, debian, &agentv1.OsPolicy{UnattendedUpgrades: "security"})
	conf := read(&h, "etc/apt/apt.conf.d/52provisionr-unattended-upgrades")
	for _, origin := range []string{"Debian-Security", "origin=Ubuntu,archive=${distro_codename}-security", "origin=UbuntuESM,archive=${distro_codename}-infra-security"} {
		if !strings.Contains(conf, origin) {
			t.Errorf("no %s in %s", origin, conf)
		}
	}
	if strings.Contains(conf, "origin=*") || !strings.Contains(conf, `Automatic-Reboot "false"`) {
		t.Errorf("want only security origins and no reboot:\n%s", conf)
	}
	mustConverge(t, &h, debian, &agentv1.OsPolicy{UnattendedUpgrades: "all"})
	if conf := read(&h, "etc/apt/apt.conf.d/52provisionr-unattended-upgrades"); !strings.Contains(conf, "origin=*") {
		t.Errorf("want all origins:\n%s", conf)
	}
	mustConverge(t, &h, debian, &agentv1.OsPolicy{UnattendedUpgrades: "off"})
	if conf := read(&h, "etc/apt/apt.conf.d/52provisionr-unattended-upgrades"); !strings.Contains(conf, `Unattended-Upgrade "0"`) || strings.Contains(conf, "Origins") {
		t.Errorf("want upgrades disabled and no origins:\n%s", conf)
	}
	// Removing the policy removes the agent's file, so the system's settings apply again.
	if found := mustConverge(t, &h, debian, &agentv1.OsPolicy{}); found == "" ||
		read(&h, "etc/apt/apt.conf.d/52provisionr-unattended-upgrades") != "" {
		t.Errorf("diff = %q, want the agent's file removed", found)
	}
	if found := mustConverge(t, &h, debian, nil); found != "" {
		t.Errorf("diff after the removal = %q, want none", found)
	}

	// On Fedora, the agent configures dnf-automatic, and restores its original file afterwards.
	fedora := &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: "fedora"}}
	if found := mustConverge(t, &h, fedora, &agentv1.OsPolicy{UnattendedUpgrades: "off"}); found != "" {
		t.Errorf("off without dnf-automatic: diff = %q, want none", found)
	}
	units.Set("dnf-automatic.timer", host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	write(t, &h, "etc/dnf/automatic.conf", "the package's")
	mustConverge(t, &h, fedora, &agentv1.OsPolicy{UnattendedUpgrades: "security"})
	if conf := read(&h, "etc/dnf/automatic.conf"); !strings.Contains(conf, "upgrade_type = security") {
		t.Errorf("want security upgrades:\n%s", conf)
	}
	mustConverge(t, &h, fedora, nil)
	if unit, err := units.Unit(t.Context(), "dnf-automatic.timer"); err != nil || unit.Active != "inactive" || unit.File != "disabled" || read(&h, "etc/dnf/automatic.conf") != "the package's" {
		t.Errorf("timer = %v, %v, want it off and the original file restored", unit, err)
	}
	mustConverge(t, &h, fedora, &agentv1.OsPolicy{UnattendedUpgrades: "off"})
}

func TestSELinux(t *testing.T) {
	h, c, _ := hosttest.New(t)
	c.Answer("restorecon", "")
	c.On("setenforce", func(call hosttest.Call) (host.Result, error) {
		write(t, &h, "sys/fs/selinux/enforce", strings.TrimPrefix(call.Line, "setenforce "))
		return host.Result{}, nil
	})
	m := &agentv1.MachineComponent{}
	check := func(mode string) error {
		_, err := ospolicy.New(&desired.State{Machine: m, Pool: &agentv1.PoolComponent{OsPolicy: &agentv1.OsPolicy{Selinux: mode}}}, &h)[0].Check(t.Context())
		return err
	}
	if err := check("enforcing"); !errs.Is(err, errs.Unsupported) {
		t.Errorf("a system without SELinux: %v, want Unsupported", err)
	}
	if err := check("disabled"); err != nil {
		t.Error(err)
	}
	write(t, &h, "etc/selinux/config", "# comment\nSELINUX=permissive\nSELINUXTYPE=targeted\n")
	write(t, &h, "sys/fs/selinux/enforce", "0")
	mustConverge(t, &h, m, &agentv1.OsPolicy{Selinux: "enforcing"})
	if read(&h, "sys/fs/selinux/enforce") != "1" || read(&h, "etc/selinux/config") != "# comment\nSELINUXTYPE=targeted\nSELINUX=enforcing\n" {
		t.Errorf("want enforcing in the kernel and in the configuration:\n%s", read(&h, "etc/selinux/config"))
	}
	mustConverge(t, &h, m, &agentv1.OsPolicy{Selinux: "disabled"})
	if got := ospolicy.RebootRequired(&h); got != "SELinux will be disabled" {
		t.Errorf("RebootRequired = %q, want: SELinux will be disabled", got)
	}
	// After SELinux was disabled, the files must be relabelled before it is enforced again.
	write(t, &h, "sys/fs/selinux/enforce", "")
	mustConverge(t, &h, m, &agentv1.OsPolicy{Selinux: "enforcing"})
	if _, err := os.Stat(filepath.Join(h.Root, ".autorelabel")); err != nil {
		t.Error(err)
	}
	m.SharedKernel = true
	if err := check("enforcing"); !errs.Is(err, errs.Unsupported) || !strings.Contains(errs.HintOf(err), "use provider qemu") {
		t.Errorf("shared kernel: %v, want Unsupported with a hint about qemu", err)
	}
}

func TestAppArmor(t *testing.T) {
	h, c, _ := hosttest.New(t)
	c.Answer("update-grub", "")
	write(t, &h, "sys/module/apparmor/parameters/enabled", "Y\n")
	write(t, &h, "etc/default/grub", "")
	m := &agentv1.MachineComponent{}
	if found := mustConverge(t, &h, m, &agentv1.OsPolicy{Apparmor: "enabled"}); found != "" {
		t.Errorf("diff = %q, want none", found)
	}
	mustConverge(t, &h, m, &agentv1.OsPolicy{Apparmor: "disabled"})
	if got := ospolicy.RebootRequired(&h); got != "AppArmor will be disabled" {
		t.Errorf("RebootRequired = %q, want: AppArmor will be disabled", got)
	}
	// Reverting the setting before the reboot makes the reboot unnecessary.
	mustConverge(t, &h, m, &agentv1.OsPolicy{Apparmor: "enabled"})
	if got := ospolicy.RebootRequired(&h); got != "" {
		t.Errorf("RebootRequired = %q, want none", got)
	}
	mustConverge(t, &h, m, &agentv1.OsPolicy{})
	if got := read(&h, "etc/default/grub.d/90-provisionr-apparmor.cfg"); got != "" || len(c.Lines()) != 3 {
		t.Errorf("file = %q, ran %q, want no file and three runs of update-grub", got, c.Lines())
	}
}

func TestRebootRequired(t *testing.T) {
	kernels := map[string]string{"proc/sys/kernel/osrelease": "6.1.0-18-cloud-amd64\n"}
	for _, kernel := range []string{"6.1.0-18-cloud-amd64", "6.1.0-9-cloud-amd64", "6.1.0-37-amd64", "6.10.0-1-cloud-amd64"} {
		kernels["lib/modules/"+kernel+"/modules.builtin"] = ""
	}
	for _, test := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"nothing", nil, ""},
		{"packages", map[string]string{"run/reboot-required": "***\n", "run/reboot-required.pkgs": "linux-base\ndbus\ndbus\n"}, "dbus, linux-base ask for it"},
		{"no list of packages", map[string]string{"run/reboot-required": "***\n"}, "packages ask for it"},
		{"a newer kernel of the same flavour", kernels, "kernel 6.10.0-1-cloud-amd64 is installed, 6.1.0-18-cloud-amd64 is running"},
		{"the kernel of RHEL's next minor version", map[string]string{
			"proc/sys/kernel/osrelease": "5.14.0-427.13.1.el9_4.x86_64\n", "lib/modules/5.14.0-503.11.1.el9_5.x86_64/modules.builtin": "",
		}, "kernel 5.14.0-503.11.1.el9_5.x86_64 is installed, 5.14.0-427.13.1.el9_4.x86_64 is running"},
		{"a kernel for larger pages", map[string]string{
			"proc/sys/kernel/osrelease": "6.12.43+deb13-arm64\n", "lib/modules/6.12.43+deb13-arm64-16k/modules.builtin": "",
		}, ""},
		{"a kernel for smaller pages", map[string]string{
			"proc/sys/kernel/osrelease": "5.14.0-427.el9.aarch64+64k\n", "lib/modules/5.14.0-503.el9.aarch64/modules.builtin": "",
		}, ""},
		{"the newest one runs", map[string]string{"proc/sys/kernel/osrelease": "6.10.0-1-cloud-amd64\n", "lib/modules/6.1.0-18-cloud-amd64/modules.builtin": ""}, ""},
		{"what a removed kernel leaves", map[string]string{"proc/sys/kernel/osrelease": "6.1.0-18-amd64\n", "lib/modules/6.1.0-19-amd64/modules.dep": ""}, ""},
		{"AppArmor", map[string]string{"etc/default/grub.d/90-provisionr-apparmor.cfg": "apparmor=1", "sys/module/apparmor/parameters/enabled": "N"}, "AppArmor will be enabled"},
		{"SELinux", map[string]string{"etc/selinux/config": "SELINUX=enforcing\n"}, "SELinux will be enforcing"},
	} {
		t.Run(test.name, func(t *testing.T) {
			h, _, _ := hosttest.New(t)
			write(t, &h, "usr/lib/os-release", "")
			if err := os.Symlink("usr/lib", filepath.Join(h.Root, "lib")); err != nil {
				t.Fatal(err)
			}
			for name, content := range test.files {
				write(t, &h, name, content)
			}
			if got := ospolicy.RebootRequired(&h); got != test.want {
				t.Errorf("%q, want %q", got, test.want)
			}
			// Changes from before the last boot are no reason for another reboot.
			write(t, &h, "proc/uptime", "0.00 0.00\n")
			if got := ospolicy.RebootRequired(&h); got != "" && !strings.HasSuffix(got, "ask for it") {
				t.Errorf("after a boot: %q", got)
			}
			// A container uses its host's kernel, which rebooting the container does not change.
			write(t, &h, "proc/uptime", "1000.00 0.00\n")
			write(t, &h, "run/systemd/container", "systemd-nspawn")
			if got := ospolicy.RebootRequired(&h); got != "" && !strings.HasSuffix(got, "ask for it") {
				t.Errorf("in a container: %q", got)
			}
		})
	}
}

//go:build machine

package adoption

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

func bootUnmanagedMachine(t *testing.T, id string) *harness.UnmanagedMachine {
	t.Helper()
	b := harness.PrepareUnmanagedMachine(t, "t-bare", id)
	b.Boot(t, "#cloud-config\nlocale: false\n")
	return b
}

const (
	installedAgent = "/usr/local/lib/provisionr/provisionr-agent"
	findAgentFiles = "find /etc/ssh /etc/chrony /etc/systemd/resolved.conf.d /usr/local/lib /var/lib/provisionr* /etc/provisionr -name '*provisionr*' 2>/dev/null || true"
)

// TestStatic checks that an existing machine joins a pool by running the command that `machine adopt` prints, is proven like any other
// machine, and keeps running after the pool is deleted.
func TestStatic(t *testing.T) {
	t.Parallel()
	machine := bootUnmanagedMachine(t, "m-bareaaaaaaaaaaaa")
	d := harness.StartCluster(t, "--no-local", "--network-host", "rack="+machine.Subnet.Gateway())
	machine.WaitForBoot(t, d)
	originalHostname := machine.Shell(t, "hostname")
	machine.Shell(t, "echo Port 2222 >/etc/ssh/sshd_config.d/own.conf && systemctl restart ssh")
	d.CLI("apply", "-f", d.WriteManifest(machine.Subnet.Fill(harness.StaticPoolManifest)+"  users: [{name: ops, admin: true}]\n"),
		"--yes", "--no-wait")
	installCommand := d.CLI(doctest.Args(t, "reference/providers/static.md: machine adopt", "192.0.2.11", machine.Address)...)
	if strings.Count(installCommand, "\n") != 1 || len(installCommand) > 300 ||
		!strings.Contains(installCommand, fmt.Sprintf("https://%s:%d/boot/v1/adopt/", machine.Subnet.Gateway(), d.Port)) {
		t.Errorf("the install command is %q, want one line of at most 300 bytes with the server's URL", installCommand)
	}
	// The command pins the server's public key, so it fails with a different pin.
	if out, err := machine.TryShell(t, strings.Replace(installCommand, "sha256//", "sha256//AAAA", 1)); err == nil || !strings.Contains(out, "curl") {
		t.Errorf("a server with another key was trusted: %s", out)
	}
	const withoutSudo = "sudo() { return 127; }; "
	out, err := machine.TryShell(t, withoutSudo+installCommand)
	if err != nil || !strings.Contains(out, "this machine joins as db-1.") || strings.Contains(out, "does not have address") {
		t.Fatalf("want root to join as db-1 without sudo or a warning about the address: %v\n%s\n%s", err, installCommand, out)
	}
	d.WaitForOutput("only audits", "get", "machines")
	d.CLI(append(doctest.Args(t, "reference/providers/static.md: machine enforce"), "--yes")...)
	d.WaitReady("db", 1)
	d.WaitProven("db")
	if got := d.CLI("exec", "db-1", "--", "cat", "/etc/motd"); !strings.Contains(got, "db-1.provisionr.internal") {
		t.Errorf("/etc/motd = %q, want the machine's DNS name", got)
	}
	if out := d.CLI("audit", "cloud", "metal"); !strings.Contains(out, "1 matched, 0 expected, 0 missing, 0 orphans") {
		t.Errorf("want `audit cloud` to report only one matched machine, got\n%s", out)
	}
	t.Run("the lab routes nothing from the machine", func(t *testing.T) {
		if harness.RunOnHost(t, "cat", "/proc/sys/net/ipv4/conf/"+machine.Provider.Networks.Bridge("rack")+"/forwarding") != "0" {
			t.Error("the host forwards packets from the machine's bridge")
		}
	})
	t.Run("sshd stays reachable on its own port", func(t *testing.T) {
		d.ForTest(t).ExpectOutput(" 2222", "ssh", "ops@db-1", "--", "echo $SSH_CONNECTION")
	})
	t.Run("the line works once", func(t *testing.T) {
		if out, err := machine.TryShell(t, installCommand); err == nil || !strings.Contains(out, "has joined already") {
			t.Errorf("want a second run to fail because the machine has joined, got: %s", out)
		}
		if _, err := d.TryCLI("machine", "adopt", "db-1"); err == nil || !strings.Contains(err.Error(), "has joined already") {
			t.Errorf("want a second adoption to fail because the machine has joined, got: %v", err)
		}
	})
	t.Run("a machine that is let go runs on", func(t *testing.T) {
		for _, command := range []string{"delete pool db", "delete machine db-1", "machine remove db-1", "machine replace db-1"} {
			out, err := d.TryCLI(strings.Fields(command)...)
			if out = fmt.Sprint(out, err); !strings.Contains(out, "keeps running") || strings.Contains(out, "kept disks") {
				t.Errorf("%s must say that the machine keeps running, and not mention kept disks: %s", command, out)
			}
		}
		d.CLI("delete", "pool", "db", "--yes", "--wait")
		if out, err := machine.TryShell(t, "systemctl is-active systemd-logind"); err != nil {
			t.Errorf("systemd-logind is %s, want active: %v", out, err)
		}
		d.Eventually("its agent is refused", time.Minute, func() error {
			out, err := machine.TryShell(t, "journalctl -u provisionr-agent --no-pager -n 50")
			if err == nil && !strings.Contains(out, "is being deleted") {
				err = fmt.Errorf("its journal says %s", out)
			}
			return err
		})
	})
	t.Run("it leaves without a server", func(t *testing.T) {
		machine.Shell(t, installedAgent+" leave --yes")
		if got := machine.Shell(t, "hostname; nft list tables; "+findAgentFiles); got != originalHostname {
			t.Errorf("want only its name %s, got\n%s", originalHostname, got)
		}
	})
	t.Run("the example", func(t *testing.T) {
		examplePrefix, testPrefix := "192.0.2.", string(machine.Subnet)+"."
		example := d.WriteManifest(machine.FillAddresses(t, string(harness.ReadFile(t, filepath.Join(harness.RepoRoot, "examples/static.yaml")))))
		d.RunScript(t, doctest.Line(t, "reference/providers/static.md: apply", "examples/static.yaml", example))
		line := d.CLI(doctest.Args(t, "reference/providers/static.md: machine adopt", examplePrefix, testPrefix)...)
		if !strings.Contains(line, "curl") {
			t.Error("machine adopt printed no command that downloads the agent")
		}
		d.RunScript(t, doctest.Line(t, "how-to/tools/ssh-and-ansible.md: machine userdata", examplePrefix, testPrefix)+
			" && grep -q '#cloud-config' user-data")
	})
}

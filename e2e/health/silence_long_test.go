//go:build machine

package health

//test:run long

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

const quietPoolManifest = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: quiet}
spec:
  size: 1
  os: {distribution: debian, release: "12"}
  users: [{name: ops, admin: true}]
  # The tests are about this setting. With the default, a silent machine is restarted only after 20 minutes.
  safety: {silentAfter: 6s}
`

// TestStoppedAgentCostsNoDisk stops a machine's agent and sshd, so that no port answers. Every status command must announce the coming
// restart and replacement. The restart must then bring back the same machine, with its data.
func TestStoppedAgentCostsNoDisk(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(quietPoolManifest), "--yes", "--timeout", "8m")
	d.DrainQuickly()
	id := d.MachinesBySlot("quiet")["quiet-1"].Metadata.Name
	d.CLI("exec", "quiet-1", "--", "sh", "-c",
		"echo kept >/root/data; systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl stop provisionr-agent '*ssh*'")
	d.WaitForOutput("it is restarted at", "get", "machines")
	d.WaitForOutput("it is restarted at", "rollout", "status")
	for _, command := range []string{
		"get machines", "get pools", "describe machine quiet-1", "describe pool quiet", "why quiet-1", "rollout status quiet", "verify quiet",
		"wait pool quiet --for ready --timeout 1s",
	} {
		_, out := d.CLIExitCode(strings.Fields(command)...)
		for _, want := range []string{"it is restarted at", "it is replaced at", "disks is lost", "provisionr rollout pause quiet"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s does not say %q:\n%s", command, want, out)
			}
		}
	}
	d.Eventually("the machine is restarted", 3*time.Minute, func() error {
		if events := d.CLI("events"); !strings.Contains(events, "RestartBegun") {
			return fmt.Errorf("the events are\n%s", events)
		}
		return nil
	})
	d.WaitReady("quiet", 1)
	if got := d.CLI("exec", id, "--", "cat", "/root/data"); !strings.Contains(got, "kept") {
		t.Errorf("got %q on its disk, want kept", got)
	}
}

// TestSilentMachineIsMendedByHand follows the manual's advice for an unresponsive agent. The machine's SSH port answers, so it is left
// alone until an operator starts the agent.
func TestSilentMachineIsMendedByHand(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(quietPoolManifest), "--yes", "--timeout", "8m")
	d.CLI("exec", "quiet-1", "--", "systemd-run", "--on-active=1", "--timer-property=AccuracySec=1", "systemctl", "stop", "provisionr-agent")
	d.WaitForOutput("neither restarted nor replaced for now: its ports answer", "status")
	d.WaitForOutput("RepairHeld", "events") // The restart would have been due.
	d.RunScript(t, doctest.Line(t, "explanation/repair.md: ssh web-2", "web-2", "quiet-1"))
	d.WaitReady("quiet", 1)
	if events := d.CLI("events"); strings.Contains(events, "RestartBegun") {
		t.Errorf("the machine was restarted:\n%s", events)
	}
}

// TestSilentMachineIsResetByHand follows the manual's advice for an unresponsive agent on a machine where nobody can log in.
func TestSilentMachineIsResetByHand(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(quietPoolManifest), "--yes", "--timeout", "8m")
	id := d.MachinesBySlot("quiet")["quiet-1"].Metadata.Name
	d.CLI("exec", id, "--", "systemd-run", "--on-active=1", "--timer-property=AccuracySec=1", "systemctl", "stop", "provisionr-agent")
	d.WaitForOutput("unreachable", "get", "machines")
	d.CLI(append(doctest.Args(t, "explanation/repair.md: machine reboot web-2", "web-2", "quiet-1"), "--yes")...)
	d.WaitReady("quiet", 1)
	if now := d.MachinesBySlot("quiet")["quiet-1"].Metadata.Name; now != id {
		t.Errorf("the slot has machine %s, want %s", now, id)
	}
}

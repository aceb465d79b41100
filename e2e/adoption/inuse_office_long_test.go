//go:build machine && long

package adoption

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

const adoptionPage = "how-to/pools/adopt.md"

// office is a network with its own DNS, a server that a cluster adopts, and a client that the cluster never knows.
type office struct {
	existingServer
	t              *testing.T
	d              *harness.Cluster
	server, client *harness.UnmanagedMachine
}

func newOffice(t *testing.T, owner string, existing existingServer) *office {
	network := harness.PrepareUnmanagedMachine(t, owner, "")
	o := &office{existingServer: existing, t: t, server: network.BootNeighbour(t, 1, ""), client: network.BootNeighbour(t, 2, "")}
	reverse, err := dns.ReverseAddr(o.client.Address)
	if err != nil {
		t.Fatal(err)
	}
	network.Lab.AddRecord(reverse + " PTR client.example.com.")
	network.Lab.AddRecord("client.example.com. A " + o.client.Address)
	network.Lab.AddRecord("www.example.com. A 192.0.2.80")
	o.d = harness.StartCluster(t, "--no-local", "--network-host", "rack="+network.Subnet.Gateway())

	o.client.WaitForBoot(t, o.d)
	o.run(o.client, "set_up_client")
	o.server.WaitForBoot(t, o.d)
	o.onServer("set_up_server\n" + o.setUp + "\nrestart " + o.service)
	return o
}

// run runs a script on a machine and returns its output. The first command that fails ends the test.
func (o *office) run(machine *harness.UnmanagedMachine, script string) string {
	o.t.Helper()
	whole := fmt.Sprintf("SERVER=%s CLIENT=%s\n%s\n%s", o.server.Address, o.client.Address, harness.ReadFile(o.t, "testdata/adopt/inuse.sh"), script)
	out, err := machine.Provider.Enter(o.t.Context(), machine.ID, "timeout", "5m", "sh", "-euc", whole)
	if err != nil {
		journal, _ := o.server.TryShell(o.t, "journalctl -n 40 -u 'provisionr-*' -u "+o.service)
		o.t.Fatalf("%s: %v\n%s\nThe server's journal:\n%s", script, err, out, journal)
	}
	return strings.TrimSpace(string(out))
}

func (o *office) onServer(script string) string {
	o.t.Helper()
	return o.run(o.server, script)
}

func (o *office) runOptional(step func(*office)) {
	if step != nil {
		step(o)
	}
}

// manual returns the arguments of a command on the page about adoption.
func (o *office) manual(command string, oldnew ...string) []string {
	return doctest.Args(o.t, adoptionPage+": "+command, oldnew...)
}

// expectService checks that the client is served at its first attempt. It checks again after a restart, because a service looks names up
// and opens its ports only when it starts.
func (o *office) expectService(stage string) {
	o.t.Helper()
	o.t.Log("stage:", stage)
	before := o.run(o.client, o.request)
	o.onServer("restart " + o.service)
	if after := o.run(o.client, o.request); before != o.answer || after != o.answer {
		o.t.Fatalf("the client got %q, and %q after a restart of %s; want %q", before, after, o.service, o.answer)
	}
}

// audit adopts the server in audit mode, and checks that the plan names its conflict and no loss that the client would notice.
func (o *office) audit(manifest string) {
	o.d.CLI(append(o.manual("apply", "db.yaml", o.d.WriteManifest(o.server.FillAddresses(o.t, manifest))), "--yes")...)
	adoptMachine(o.t, o.server, o.d, o.manual("machine adopt", "192.0.2.11", o.server.Address)...)
	plan := fmt.Sprint(o.d.TryCLI(o.manual("plan")...))
	if !strings.Contains(plan, "db-1") || !strings.Contains(plan, o.conflict) {
		o.t.Errorf("the plan does not name db-1 and its conflict %q:\n%s", o.conflict, plan)
	}
	for line := range strings.Lines(plan) {
		isConflict := o.conflict != "" && strings.Contains(line, o.conflict)
		isHarmless := strings.Contains(line, "port 5355/") // The page says so of LLMNR.
		isIntended := strings.Contains(line, "closed to all but "+o.server.Subnet.CIDR())
		if strings.Contains(line, "if enforced:") && !isConflict && !isHarmless && !isIntended {
			o.t.Errorf("the plan names an unexpected loss: %s", line)
		}
	}
}

// liveWithConflict checks that a server which was enforced despite its conflict keeps serving, and that the commands name the conflict.
func (o *office) liveWithConflict() {
	o.d.Eventually("the firewall is enforced", 3*time.Minute, func() error {
		_, err := o.server.TryShell(o.t, "nft list table inet provisionr")
		return err
	})
	for _, args := range [][]string{o.manual("verify db"), o.manual("wait", "10m", "2s")} {
		o.d.Eventually(args[0]+" fails and names the conflict", 2*time.Minute, func() error {
			if out, err := o.d.TryCLI(args...); err == nil || !strings.Contains(out+err.Error(), o.conflict) {
				return fmt.Errorf("%v\n%s", err, out)
			}
			return nil
		})
	}
	o.expectService("enforced despite the conflict")
	o.reboot()
	o.awaitAgent()
	o.expectService("after a reboot with the conflict")
}

func (o *office) awaitAgent() {
	o.d.WaitForOutput("connected", "exec", "db-1", "--", "echo", "connected")
}

// reboot returns when the server has booted again. No unit may have failed.
func (o *office) reboot() {
	o.t.Helper()
	o.onServer("touch /run/before-reboot")
	_, _ = o.server.TryShell(o.t, "systemctl reboot") // The shutdown may kill the command.
	o.d.Eventually("the server has booted again", 3*time.Minute, func() error {
		_, err := o.server.TryShell(o.t, "test ! -e /run/before-reboot && systemctl is-system-running | grep -xE 'running|degraded'")
		return err
	})
	o.onServer("systemctl --failed; systemctl is-system-running")
}

// leave has the server leave, and checks that this reports no failure and leaves none of the agent's files and units.
func (o *office) leave() {
	before := o.failureEvents()
	o.t.Log(o.d.CLI(append(o.manual("machine leave"), "--yes")...))
	awaitNoAgent(o.t, o.server, o.d)
	o.d.WaitForOutput("machine adopt db-1", "get", "machines")
	for _, event := range o.failureEvents() {
		if !slices.Contains(before, event) {
			o.t.Errorf("leaving reported a failure: %s", event)
		}
	}
	o.d.Eventually("nothing of the agent is left", time.Minute, func() error {
		if left := o.onServer("nft list tables; find /etc/systemd/system -name 'provisionr-*'; " + findAgentFiles); left != "" {
			return fmt.Errorf("found\n%s", left)
		}
		return nil
	})
}

// failureEvents describes the cluster's warnings and failures. A description includes the count, since a repetition adds no event.
func (o *office) failureEvents() (events []string) {
	for decoder := json.NewDecoder(strings.NewReader(o.d.CLI("events", "--limit", "1000", "-o", "json"))); decoder.More(); {
		var event struct {
			Time, Reason, Message string
			Count                 int
			Warning               bool
			Failure               any
		}
		if err := decoder.Decode(&event); err != nil {
			o.t.Fatal(err)
		}
		slotIsEmpty := event.Reason == "MachineBooting" // This event carries a failure only to say what the slot waits for.
		if event.Warning || (event.Failure != nil && !slotIsEmpty) {
			events = append(events, fmt.Sprintf("%+v", event))
		}
	}
	return events
}

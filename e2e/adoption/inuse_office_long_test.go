//go:build machine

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

// officeNetwork is the fixture of TestServersInUse: a network with its own DNS, a server that the cluster adopts as db-1, and a client
// machine that the cluster does not manage. The embedded test case supplies the server's software and the client's request.
//
// The server starts in audit mode, in which the agent only reports differences. It is then enforced, which lets the agent apply the
// manifest. A loss is a port or login that enforcement closes, and a conflict is existing software that keeps verification from
// passing.
type officeNetwork struct {
	existingServer
	t              *testing.T
	cluster        *harness.Cluster
	server, client *harness.UnmanagedMachine
}

func newOfficeNetwork(t *testing.T, owner string, existing existingServer) *officeNetwork {
	network := harness.PrepareUnmanagedMachine(t, owner, "")
	o := &officeNetwork{existingServer: existing, t: t, server: network.BootNeighbour(t, 1, ""), client: network.BootNeighbour(t, 2, "")}
	reverse, err := dns.ReverseAddr(o.client.Address)
	if err != nil {
		t.Fatal(err)
	}
	network.Lab.AddRecord(reverse + " PTR client.example.com.")
	network.Lab.AddRecord("client.example.com. A " + o.client.Address)
	network.Lab.AddRecord("www.example.com. A 192.0.2.80")
	o.cluster = harness.StartCluster(t, "--no-local", "--network-host", "rack="+network.Subnet.Gateway())

	o.client.WaitForBoot(t, o.cluster)
	o.run(o.client, "set_up_client")
	o.server.WaitForBoot(t, o.cluster)
	o.onServer("set_up_server\n" + o.setUp + "\nrestart " + o.service)
	return o
}

// run runs a script on a machine and returns its output. The first command that fails ends the test.
func (o *officeNetwork) run(machine *harness.UnmanagedMachine, script string) string {
	o.t.Helper()
	whole := fmt.Sprintf("SERVER=%s CLIENT=%s\n%s\n%s", o.server.Address, o.client.Address, harness.ReadFile(o.t, "testdata/adopt/inuse.sh"), script)
	out, err := machine.Provider.Enter(o.t.Context(), machine.ID, "timeout", "5m", "sh", "-euc", whole)
	if err != nil {
		journal, _ := o.server.TryShell(o.t, "journalctl -n 40 -u 'provisionr-*' -u "+o.service)
		o.t.Fatalf("%s: %v\n%s\nThe server's journal:\n%s", script, err, out, journal)
	}
	return strings.TrimSpace(string(out))
}

func (o *officeNetwork) onServer(script string) string {
	o.t.Helper()
	return o.run(o.server, script)
}

func (o *officeNetwork) runOptional(step func(*officeNetwork)) {
	if step != nil {
		step(o)
	}
}

// manualArgs returns the arguments of a command on the manual's page about adoption. oldnew has pairs of texts to replace in it.
func (o *officeNetwork) manualArgs(command string, oldnew ...string) []string {
	return doctest.Args(o.t, adoptionPage+": "+command, oldnew...)
}

// expectService checks that the client is served at its first attempt. It checks again after a restart, because a service looks names up
// and opens its ports only when it starts.
func (o *officeNetwork) expectService(stage string) {
	o.t.Helper()
	o.t.Log("stage:", stage)
	before := o.run(o.client, o.request)
	o.onServer("restart " + o.service)
	if after := o.run(o.client, o.request); before != o.answer || after != o.answer {
		o.t.Fatalf("the client got %q, and %q after a restart of %s; want %q", before, after, o.service, o.answer)
	}
}

// adoptInAuditMode adopts the server without changing it. It checks that the plan for enforcing the manifest names the server's
// conflict, and lists no loss that the client would notice.
func (o *officeNetwork) adoptInAuditMode(manifest string) {
	o.cluster.CLI(append(o.manualArgs("apply", "db.yaml", o.cluster.WriteManifest(o.server.FillAddresses(o.t, manifest))), "--yes")...)
	adoptMachine(o.t, o.server, o.cluster, o.manualArgs("machine adopt", "192.0.2.11", o.server.Address)...)
	plan := fmt.Sprint(o.cluster.TryCLI(o.manualArgs("plan")...))
	if !strings.Contains(plan, "db-1") || !strings.Contains(plan, o.conflict) {
		o.t.Errorf("the plan does not name db-1 and its conflict %q:\n%s", o.conflict, plan)
	}
	for line := range strings.Lines(plan) {
		isConflict := o.conflict != "" && strings.Contains(line, o.conflict)
		isHarmless := strings.Contains(line, "port 5355/") // The manual says that closing LLMNR's port is harmless.
		isIntended := strings.Contains(line, "closed to all but "+o.server.Subnet.CIDR())
		if strings.Contains(line, "if enforced:") && !isConflict && !isHarmless && !isIntended {
			o.t.Errorf("the plan names an unexpected loss: %s", line)
		}
	}
}

// expectServiceDespiteConflict checks that a server which was enforced despite its conflict keeps serving, and that `verify` and `wait`
// name the conflict.
func (o *officeNetwork) expectServiceDespiteConflict() {
	o.cluster.Eventually("the firewall is enforced", 3*time.Minute, func() error {
		_, err := o.server.TryShell(o.t, "nft list table inet provisionr")
		return err
	})
	for _, args := range [][]string{o.manualArgs("verify db"), o.manualArgs("wait", "10m", "2s")} {
		o.cluster.Eventually(args[0]+" fails and names the conflict", 2*time.Minute, func() error {
			if out, err := o.cluster.TryCLI(args...); err == nil || !strings.Contains(out+err.Error(), o.conflict) {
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

func (o *officeNetwork) awaitAgent() {
	o.cluster.WaitForOutput("connected", "exec", "db-1", "--", "echo", "connected")
}

// reboot reboots the server, waits until it is up, and checks that no systemd unit has failed.
func (o *officeNetwork) reboot() {
	o.t.Helper()
	o.onServer("touch /run/before-reboot")
	_, _ = o.server.TryShell(o.t, "systemctl reboot") // The shutdown may kill the command.
	o.cluster.Eventually("the server has booted again", 3*time.Minute, func() error {
		_, err := o.server.TryShell(o.t, "test ! -e /run/before-reboot && systemctl is-system-running | grep -xE 'running|degraded'")
		return err
	})
	o.onServer("systemctl --failed; systemctl is-system-running")
}

// leave runs `machine leave`, and checks that it causes no failure event and removes all of the agent's files and units.
func (o *officeNetwork) leave() {
	before := o.failureEvents()
	o.t.Log(o.cluster.CLI(append(o.manualArgs("machine leave"), "--yes")...))
	awaitAgentRemoved(o.t, o.server, o.cluster)
	o.cluster.WaitForOutput("machine adopt db-1", "get", "machines")
	for _, event := range o.failureEvents() {
		if !slices.Contains(before, event) {
			o.t.Errorf("leaving reported a failure: %s", event)
		}
	}
	o.cluster.Eventually("nothing of the agent is left", time.Minute, func() error {
		if left := o.onServer("nft list tables; find /etc/systemd/system -name 'provisionr-*'; " + findAgentFiles); left != "" {
			return fmt.Errorf("found\n%s", left)
		}
		return nil
	})
}

// failureEvents returns the cluster's warnings and failures as strings. Each string includes the event's count, because a repeated
// event raises the count instead of adding an event.
func (o *officeNetwork) failureEvents() (events []string) {
	for decoder := json.NewDecoder(strings.NewReader(o.cluster.CLI("events", "--limit", "1000", "-o", "json"))); decoder.More(); {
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

//go:build machine

package workflows

//test:run long

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// reportingManifest has a workflow whose commands each connect to the test and wait for its reply. The record of which commands ran
// therefore outlives the machines, and the test decides whether a kill happens during a command or just after it.
const reportingManifest = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: app}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  # The test kills a machine, and by default would wait half a minute for it to be started.
  safety: {maxUnavailable: 1, silentAfter: 10s}
  files:
    - {path: /opt/report, mode: "0755", content: "#!/bin/bash -e\nexec 3<>/dev/tcp/SUBNET.1/8099\necho $MACHINE $1 >&3\nread <&3\n"}
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: flow}
spec:
  steps:
    - {name: first, onFailure: pause, machines: {pool: app, waves: ["100%"], steps: [{run: [/opt/report, stop]}, {run: [/opt/report, start]}]}}
    - {name: ask, approve: {}}
    - {name: last, onFailure: pause, machines: {names: [app-1], nonDisruptive: true, steps: [{run: [/opt/report, finish]}]}}
`

// TestWorkflowKills sends SIGKILL to the leader, an agent or a machine at each of a run's seven points: its start, five commands and
// the approval. If the run pauses, the test retries it as an operator would. The run must succeed, and may repeat a command only after
// a retry.
func TestWorkflowKills(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t, "--servers", "3")
	d.CLI("apply", "-f", d.WriteManifest(d.Subnet.Fill(reportingManifest)), "--yes", "--timeout", "10m")
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(d.Subnet.Gateway()), Port: 8099})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	const points = 7
	for i, victim := range []string{"leader", "agent", "machine"} {
		for point := range points {
			passed := t.Run(fmt.Sprint(victim, "-", point), func(t *testing.T) {
				scoped := *d
				scoped.T = t
				k := &killedRun{
					Servers: &harness.Servers{Cluster: &scoped}, listener: listener, victim: victim, countdown: point,
					during: rand.New(rand.NewPCG(uint64(i), uint64(point))).IntN(2) == 0,
				}
				for n := 1; n <= 3; n++ {
					k.Conns = append(k.Conns, k.Dial(d.APIAddress(n), d.AdminCertificate()))
				}
				k.WaitForVoters()
				// A machine that was killed at the very end of the previous run still counts as ready.
				for _, slot := range []string{"app-1", "app-2"} {
					k.Eventually(slot+" answers", 3*time.Minute, func() error {
						_, err := k.TryCLI("exec", slot, "--", "true")
						return err
					})
				}
				k.WaitReady("app", 2)
				k.check(k.drive())
			})
			if !passed {
				return // Its run may still be active.
			}
		}
	}
}

// killedRun is a workflow run during which one victim is killed: "leader", "agent" or "machine".
type killedRun struct {
	*harness.Servers
	listener *net.TCPListener
	victim   string
	// countdown is the number of points to pass before the kill. If during is true, the kill happens before the command or approval at
	// that point has finished, and otherwise after it.
	countdown int
	during    bool

	// commands lists the commands that have started, as "MACHINE COMMAND". killedSlot names the machine that was killed, if any.
	commands           []string
	killedSlot         string
	approvals, retries int
}

// passPoint calls proceed to let the run pass one point, and kills the victim if the countdown has reached that point.
func (k *killedRun) passPoint(slot string, proceed func()) {
	if k.during {
		defer proceed()
	} else {
		proceed()
	}
	if k.countdown--; k.countdown != -1 {
		return
	}
	switch k.victim {
	case "leader":
		k.KillServer(k.Leader())
	case "agent":
		pid := harness.InitPID(k.T, k.MachinesBySlot("app")[slot].Metadata.Name)
		harness.RunOnHost(k.T, "nsenter", "-t", fmt.Sprint(pid), "-a", "systemctl", "kill", "--kill-whom=main", "--signal=KILL", "provisionr-agent")
	case "machine":
		k.killedSlot = slot
		if err := syscall.Kill(harness.InitPID(k.T, k.MachinesBySlot("app")[slot].Metadata.Name), syscall.SIGKILL); err != nil {
			k.T.Fatal(err)
		}
	}
}

// drive starts a run and returns it once it has ended.
func (k *killedRun) drive() *provisionrv1.WorkflowRun {
	name := strings.Fields(k.CLI("workflow", "run", "flow", "--detach"))[1]
	k.passPoint("app-1", func() {})
	ctx, cancel := context.WithTimeout(k.T.Context(), 5*time.Minute)
	defer cancel()
	for i := 0; ctx.Err() == nil; i++ {
		k.serveCommand()
		run, err := provisionrv1.NewWorkflowServiceClient(k.Conns[i%len(k.Conns)]).GetWorkflowRun(ctx,
			&provisionrv1.GetWorkflowRunRequest{Name: name, Consistency: provisionrv1.Consistency_CONSISTENCY_LINEARIZABLE})
		switch {
		case err != nil: // This server is restarting.
		case run.GetEnded() != nil:
			return run
		case run.GetState() == runstate.Paused:
			k.T.Log(run.GetReason())
			k.WaitReady("app", 2)
			k.retries++
			k.CLI(doctest.Args(k.T, "how-to/troubleshooting.md: workflow retry", "RUN", name)...)
		case run.GetState() == runstate.Waiting && len(run.GetSteps()[1].GetGate().GetAnswers()) == 0:
			k.approvals++
			k.passPoint("app-1", func() { k.CLI("workflow", "approve", name, "--yes") })
		}
	}
	k.T.Fatalf("the run did not end:\n%s", k.CLI("workflow", "show", name))
	return nil
}

// serveCommand records and releases the next command, if one starts soon.
func (k *killedRun) serveCommand() {
	_ = k.listener.SetDeadline(time.Now().Add(200 * time.Millisecond))
	conn, err := k.listener.Accept()
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return // It was killed before it could report.
	}
	if strings.Contains(line, "finish") && k.approvals == 0 {
		k.T.Error("the last step ran without approval")
	}
	k.commands = append(k.commands, strings.TrimSpace(line))
	k.passPoint(strings.Fields(line)[0], func() { _, _ = io.WriteString(conn, "\n") })
}

func (k *killedRun) check(run *provisionrv1.WorkflowRun) {
	t := k.T
	t.Logf("%q, %d retries", k.commands, k.retries)
	if run.GetState() != runstate.Succeeded || k.approvals != 1 || k.countdown >= 0 {
		t.Errorf("the run is %s (%s) after %d approvals, killed: %v; want success after one approval and a kill",
			run.GetState(), run.GetReason(), k.approvals, k.countdown < 0)
	}
	if k.victim == "leader" && k.retries > 0 {
		t.Error("a leader change paused the run")
	}
	for _, command := range []string{"app-1 stop", "app-1 start", "app-2 stop", "app-2 start", "app-1 finish"} {
		if !slices.Contains(k.commands, command) && strings.Fields(command)[0] != k.killedSlot {
			t.Errorf("%s never ran", command)
		}
	}
	distinct := slices.Compact(slices.Sorted(slices.Values(k.commands)))
	if repeats := len(k.commands) - len(distinct); repeats > k.retries {
		t.Errorf("%d commands were repeated, with %d retries", repeats, k.retries)
	}
	// Both machines are in one wave, so only maxUnavailable keeps them from being stopped together.
	stopped := ""
	for _, command := range k.commands {
		switch slot, verb, _ := strings.Cut(command, " "); {
		case verb != "stop" || slot == k.killedSlot:
			stopped = ""
		case stopped != "" && stopped != slot:
			t.Errorf("%s was stopped while %s was still stopped", slot, stopped)
		default:
			stopped = slot
		}
	}
}

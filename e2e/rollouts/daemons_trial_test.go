//go:build machine

package rollouts

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// trial changes a pool of one machine, and compares what Provisionr says with what a client of its service sees.
type trial struct {
	*harness.Cluster
	pool        string
	unit        string // that has the daemon's processes
	reopens     bool   // the daemon closes its port for a moment when it reloads
	unconfirmed bool   // nothing confirms its reloads

	machine    harness.Machine
	client     *steadyClient
	answer     string // of the last accepted configuration
	complaint  string // the program's words about the rejected change that stands, if one does
	invocation string // systemd's ID of the unit's run
}

// leeway is what a step may do to the service.
type leeway struct {
	restart bool
	outages int
}

// create boots the pool's machine and starts a client of its port 8000.
func (r *trial) create(manifest, answer, request string, answers *regexp.Regexp) {
	r.CLI("apply", "-f", r.WriteFile(r.pool+".yaml", manifest), "--yes", "--timeout", "10m")
	r.machine = r.Machines(r.pool)[0]
	address := r.machine.Status.Address + ":8000"
	r.client = startSteadyClient(r.T, func() (string, error) { return askTCP(address, request, answers) })
	r.judge(answer, leeway{restart: true, outages: 1})
}

// end makes room for the next trial, after showing the evidence of a failed one.
func (r *trial) end() {
	if r.T.Failed() {
		_, journal := r.CLIExitCode("exec", r.pool+"-1", "--", "journalctl", "-n", "150", "-o", "short-precise",
			"UNIT="+r.unit, "+", "SYSLOG_IDENTIFIER=provisionr-agent")
		r.T.Log(journal)
	}
	r.CLI("delete", "pool", r.pool, "--yes", "--wait")
}

// step runs a subtest. A fatal error ends the trial, because each step builds on the last.
func (r *trial) step(t *testing.T, name string, do func()) {
	outer, stuck := r.Cluster, false
	t.Run(name, func(t *testing.T) {
		r.Cluster, stuck = outer.ForTest(t), true
		do()
		stuck = false
	})
	if r.Cluster = outer; stuck {
		t.FailNow()
	}
}

// plan writes a manifest, and returns its path and the leeway that its plan announces. way is reload or restart.
func (r *trial) plan(manifest, way string) (path string, announced leeway) {
	path = r.WriteFile(r.pool+".yaml", manifest)
	_, plan := r.CLIExitCode("plan", "-f", path)
	announced.restart = strings.Contains(plan, "This will restart ")
	if !strings.Contains(plan, "This will "+way+" ") || announced.restart != (way == "restart") {
		r.T.Errorf("the plan does not name just a %s:\n%s", way, plan)
	}
	if announced.restart || r.reopens {
		announced.outages = 1
	}
	return path, announced
}

// accept applies a good change, after which the service has a new answer.
func (r *trial) accept(manifest, way, answer string) {
	path, announced := r.plan(manifest, way)
	r.CLI("apply", "-f", path, "--yes", "--timeout", "3m")
	r.complaint = ""
	r.judge(answer, announced)
	doubtful := way == "reload" && r.unconfirmed
	if _, out := r.CLIExitCode("verify", r.pool); strings.Contains(out, "confirm") != doubtful {
		r.T.Errorf("verify should ask for confirm: %t, but says:\n%s", doubtful, out)
	}
}

// reject applies a change about which the program complains.
func (r *trial) reject(manifest, way, complaint string) {
	path, announced := r.plan(manifest, way)
	if code, out := r.CLIExitCode("apply", "-f", path, "--yes", "--timeout", "3m"); code != 1 || !strings.Contains(out, "halted") {
		r.T.Errorf("apply exits with %d, want 1 and a halt:\n%s", code, out)
	}
	r.complaint = complaint
	r.judge(r.answer, announced)
}

// withDependent checks that a step leaves a unit running which stops with the named one, and which the pool would not start again.
func (r *trial) withDependent(unit string, step func()) {
	slot := r.machine.Spec.Slot
	r.CLI("exec", slot, "--", "systemd-run", "--unit=dependent", "-p", "PartOf="+unit, "-p", "StartLimitIntervalSec=0", "sleep", "infinity")
	step()
	r.CLI("exec", slot, "--", "sh", "-ec", "systemctl is-active dependent; systemctl stop dependent")
}

// runWorkflow takes the machine through a wave that changes nothing.
func (r *trial) runWorkflow() {
	const workflow = `{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: %s},
  spec: {steps: [{name: look, machines: {pool: %[1]s, waves: ["1"], steps: [{run: ["true"]}]}}]}}`
	r.CLI("apply", "-f", r.WriteFile(r.pool+"-workflow.yaml", fmt.Sprintf(workflow, r.pool)), "--yes")
	r.CLI("workflow", "run", r.pool)
	r.judge(r.answer, leeway{})
}

// undo withdraws the rejected change.
func (r *trial) undo() {
	r.CLI("rollout", "undo", r.pool, "--yes", "--timeout", "3m")
	r.complaint = ""
	r.judge(r.answer, leeway{})
}

func (r *trial) reboot() {
	slot := r.machine.Spec.Slot
	r.CLI("exec", slot, "--", "touch", "/run/before")
	r.CLI("machine", "reboot", slot)
	r.Eventually(slot+" has booted", 3*time.Minute, func() error {
		_, err := r.TryCLI("exec", slot, "--", "test", "!", "-e", "/run/before")
		return err
	})
	r.Eventually(slot+" is ready", time.Minute, r.ready)
	r.judge(r.answer, leeway{restart: true, outages: 1})
}

// judge ends a step. It covers all the time since the previous one ended.
func (r *trial) judge(answer string, allowed leeway) {
	var seen streaks
	r.Eventually("the client gets "+answer, 30*time.Second, func() (err error) {
		seen, err = r.client.take(answer)
		return err
	})
	outages := 0
	for _, s := range seen {
		if s.answer == unanswered {
			outages++
		} else if s.answer != r.answer && s.answer != answer {
			r.T.Errorf("the client got %s, which no accepted configuration says", s.answer)
		}
	}
	if outages > allowed.outages {
		r.T.Errorf("the client was interrupted %d times, and %d were announced", outages, allowed.outages)
	}
	r.T.Logf("the client saw:%s", seen)

	// A quick restart can fall between two requests, and a socket unit hides even a slow one.
	root := fmt.Sprintf("/proc/%d/root", harness.InitPID(r.T, r.machine.Metadata.Name))
	invocation, err := os.Readlink(root + "/run/systemd/units/invocation:" + r.unit)
	if err != nil || invocation != r.invocation && !allowed.restart {
		r.T.Errorf("%s was stopped or restarted unannounced: its run was %q and is %q", r.unit, r.invocation, invocation)
	}
	r.answer, r.invocation = answer, invocation

	if err := r.verify(); err != nil {
		r.T.Errorf("verify disagrees with the client: %v", err)
	}
	r.Eventually("the machine that serves is ready", 15*time.Second, r.ready)
}

func (r *trial) ready() error {
	if status := r.Machines(r.pool)[0].Status; status.Phase != "ready" {
		return fmt.Errorf("it is %s: %s", status.Phase, status.Reason)
	}
	return nil
}

// verify checks that the pool is proven, unless a rejected change stands. Then it must be halted, and verify quote the program.
func (r *trial) verify() error {
	code, out := r.CLIExitCode("verify", r.pool)
	if r.complaint == "" {
		if code != 0 {
			return fmt.Errorf("it exits with %d:\n%s", code, out)
		}
		return nil
	}
	if code != 1 || !strings.Contains(out, r.complaint) {
		return fmt.Errorf("it exits with %d, want 1 and %q:\n%s", code, r.complaint, out)
	}
	if _, out := r.CLIExitCode("rollout", "status", r.pool); !strings.Contains(out, "halted") {
		return errors.New("the rollout is not halted:\n" + out)
	}
	return nil
}

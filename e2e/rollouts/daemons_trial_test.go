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

// daemonTrial applies a series of changes to a pool of one machine. After each, it compares Provisionr's reports with the responses
// that a client of the machine's service received.
type daemonTrial struct {
	*harness.Cluster
	pool    string
	unit    string // the systemd unit that contains the daemon's processes
	reopens bool   // the daemon closes its port for a moment when it reloads

	machine    harness.Machine
	client     *steadyClient
	answer     string // the service's response under the last accepted configuration
	rejection  string // the daemon's error message, while the current manifest is a rejected one
	invocation string // the unit's invocation ID, which changes at each restart
}

// allowedDisruption says whether a step may restart the service, and how often the client may be interrupted.
type allowedDisruption struct {
	restart bool
	outages int
}

// create boots the pool's machine and starts a client of its port 8000.
func (r *daemonTrial) create(manifest, answer, request string, answers *regexp.Regexp) {
	r.CLI("apply", "-f", r.WriteFile(r.pool+".yaml", manifest), "--yes", "--timeout", "10m")
	r.machine = r.Machines(r.pool)[0]
	address := r.machine.Status.Address + ":8000"
	r.client = startSteadyClient(r.T, func() (string, error) { return requestTCP(address, request, answers) })
	r.expectAnswer(answer, allowedDisruption{restart: true, outages: 1})
}

// cleanUp logs the machine's journal if the trial has failed, and deletes the pool.
func (r *daemonTrial) cleanUp() {
	if r.T.Failed() {
		_, journal := r.CLIExitCode("exec", r.pool+"-1", "--", "journalctl", "-n", "150", "-o", "short-precise",
			"UNIT="+r.unit, "+", "SYSLOG_IDENTIFIER=provisionr-agent")
		r.T.Log(journal)
	}
	r.CLI("delete", "pool", r.pool, "--yes", "--wait")
}

// step runs a subtest. A fatal error ends the trial, because each step builds on the last.
func (r *daemonTrial) step(t *testing.T, name string, do func()) {
	outer := r.Cluster
	aborted := false
	t.Run(name, func(t *testing.T) {
		r.Cluster = outer.ForTest(t)
		aborted = true // A fatal error in do leaves this set.
		do()
		aborted = false
	})
	r.Cluster = outer
	if aborted {
		t.FailNow()
	}
}

// plan writes a manifest, and returns its path and the disruption that its plan announces. The plan must announce action, which is
// "reload" or "restart".
func (r *daemonTrial) plan(manifest, action string) (path string, announced allowedDisruption) {
	path = r.WriteFile(r.pool+".yaml", manifest)
	_, plan := r.CLIExitCode("plan", "-f", path)
	announced.restart = strings.Contains(plan, "This will restart ")
	if !strings.Contains(plan, "This will "+action+" ") || announced.restart != (action == "restart") {
		r.T.Errorf("the plan does not name just a %s:\n%s", action, plan)
	}
	if announced.restart || r.reopens {
		announced.outages = 1
	}
	return path, announced
}

// applyAccepted applies a valid change, after which the service must respond with answer.
func (r *daemonTrial) applyAccepted(manifest, action, answer string) {
	path, announced := r.plan(manifest, action)
	r.CLI("apply", "-f", path, "--yes", "--timeout", "3m")
	r.rejection = ""
	r.expectAnswer(answer, announced)
}

// applyRejected applies a change that the daemon rejects with the given message. The rollout must halt, and the service must keep its
// answer.
func (r *daemonTrial) applyRejected(manifest, action, rejection string) {
	path, announced := r.plan(manifest, action)
	if code, out := r.CLIExitCode("apply", "-f", path, "--yes", "--timeout", "3m"); code != 1 || !strings.Contains(out, "halted") {
		r.T.Errorf("apply exits with %d, want 1 and a halt:\n%s", code, out)
	}
	r.rejection = rejection
	r.expectAnswer(r.answer, announced)
}

// withDependent runs step while an extra unit is PartOf the named unit, and checks that the extra unit is still running afterwards. It
// stops together with the named unit, and is not in the manifest, so converging would not start it again.
func (r *daemonTrial) withDependent(unit string, step func()) {
	slot := r.machine.Spec.Slot
	r.CLI("exec", slot, "--", "systemd-run", "--unit=dependent", "-p", "PartOf="+unit, "-p", "StartLimitIntervalSec=0", "sleep", "infinity")
	step()
	r.CLI("exec", slot, "--", "sh", "-ec", "systemctl is-active dependent; systemctl stop dependent")
}

// runWorkflow runs a workflow that changes nothing on the machine, and checks that it does not disturb the service.
func (r *daemonTrial) runWorkflow() {
	const workflow = `{apiVersion: provisionr/v1, kind: Workflow, metadata: {name: %s},
  spec: {steps: [{name: look, machines: {pool: %[1]s, waves: ["1"], steps: [{run: ["true"]}]}}]}}`
	r.CLI("apply", "-f", r.WriteFile(r.pool+"-workflow.yaml", fmt.Sprintf(workflow, r.pool)), "--yes")
	r.CLI("workflow", "run", r.pool)
	r.expectAnswer(r.answer, allowedDisruption{})
}

// loadEdit edits the configuration in a hold, and has the daemon load it with the given systemctl command. After the release, the daemon
// must give the manifest's answer again, also if the edit was undone by hand.
func (r *daemonTrial) loadEdit(path, command, edited string, undo bool) {
	slot, original := r.machine.Spec.Slot, r.answer
	awaitAnswer := func(answer string) {
		r.Eventually("the client gets "+answer, time.Minute, func() error {
			_, err := r.client.takeHistory(answer)
			return err
		})
	}
	r.CLI("machine", "hold", slot, "--reason", "trying a setting")
	r.CLI("exec", slot, "--", "sed", "-i", "s/"+original+"/"+edited+"/", path)
	r.CLI("exec", slot, "--", "systemctl", command, r.unit)
	awaitAnswer(edited)
	if r.verify() == nil {
		r.T.Error("verify passes while the daemon runs with an edit")
	}
	if undo {
		r.CLI("exec", slot, "--", "sed", "-i", "s/"+edited+"/"+original+"/", path)
		if r.verify() == nil {
			r.T.Error("verify passes although the daemon has not read its restored file")
		}
	}
	r.CLI("machine", "release", slot)
	awaitAnswer(original)
	r.CLI("wait", "pool/"+r.pool, "--timeout", "3m")
	r.expectAnswer(original, allowedDisruption{restart: true, outages: 1})
}

// undo withdraws the rejected change.
func (r *daemonTrial) undo() {
	r.CLI("rollout", "undo", r.pool, "--yes", "--timeout", "3m")
	r.rejection = ""
	r.expectAnswer(r.answer, allowedDisruption{})
}

func (r *daemonTrial) reboot() {
	slot := r.machine.Spec.Slot
	r.CLI("exec", slot, "--", "touch", "/run/before")
	r.CLI("machine", "reboot", slot)
	r.Eventually(slot+" has booted", 3*time.Minute, func() error {
		_, err := r.TryCLI("exec", slot, "--", "test", "!", "-e", "/run/before")
		return err
	})
	r.Eventually(slot+" is ready", time.Minute, r.checkReady)
	r.expectAnswer(r.answer, allowedDisruption{restart: true, outages: 1})
}

// expectAnswer waits until the client receives answer. It checks that the service had no more than the allowed disruption since the
// previous call, and that `verify` agrees with the client.
func (r *daemonTrial) expectAnswer(answer string, allowed allowedDisruption) {
	var seen streaks
	r.Eventually("the client gets "+answer, 30*time.Second, func() (err error) {
		seen, err = r.client.takeHistory(answer)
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
	restartedUnannounced := invocation != r.invocation && !allowed.restart
	if err != nil || restartedUnannounced {
		r.T.Errorf("%s was stopped or restarted unannounced: its invocation ID was %q and is %q", r.unit, r.invocation, invocation)
	}
	r.answer, r.invocation = answer, invocation

	if err := r.verify(); err != nil {
		r.T.Errorf("verify disagrees with the client: %v", err)
	}
	r.Eventually("the machine that serves is ready", 15*time.Second, r.checkReady)
}

func (r *daemonTrial) checkReady() error {
	if status := r.Machines(r.pool)[0].Status; status.Phase != "ready" {
		return fmt.Errorf("it is %s: %s", status.Phase, status.Reason)
	}
	return nil
}

// verify checks that the pool is proven. If the current manifest was rejected, it checks instead that the rollout is halted and that
// `verify` quotes the daemon's error.
func (r *daemonTrial) verify() error {
	code, out := r.CLIExitCode("verify", r.pool)
	if r.rejection == "" {
		if code != 0 {
			return fmt.Errorf("it exits with %d:\n%s", code, out)
		}
		return nil
	}
	if code != 1 || !strings.Contains(out, r.rejection) {
		return fmt.Errorf("it exits with %d, want 1 and %q:\n%s", code, r.rejection, out)
	}
	if _, out := r.CLIExitCode("rollout", "status", r.pool); !strings.Contains(out, "halted") {
		return errors.New("the rollout is not halted:\n" + out)
	}
	return nil
}

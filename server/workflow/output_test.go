package workflow

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// printsOnWeb makes the program make print this, as an agent that keeps logs reports it, and returns a step that runs it.
func (w *world) printsOnWeb(stdout, stderr string) string {
	both := stderr + stdout
	cut := max(0, len(stdout)-maxPassed)
	w.locked(func() {
		w.prints = map[string]*agentv1.TaskResult{"make": {
			State: "ended", Logged: true, Printed: uint64(len(both)), Output: []byte(both[max(0, len(both)-maxOutput):]),
			Stdout: []byte(stdout[cut:]), StdoutCut: uint64(cut),
		}}
	})
	return onWeb(`steps: [{run: [make]}]`)
}

// Safeguard: No step gets a fragment of an output in place of the whole.
func TestWhatAStepPassesOn(t *testing.T) {
	const whole, keyed = `{name: use, tell: '{{ output "work" }}'}`, `{name: use, tell: '{{$v:=output "work.image"}}{{$v}}'}`
	const script = `{name: use, machines: {pool: web, steps: [{script: "got $OUTPUT_work"}]}}`
	noise := strings.Repeat("noise\n", 100_000)
	for name, test := range map[string]struct{ stdout, reader, told, failure string }{
		"no standard error":       {stdout: "/srv/backup-17\n", reader: whole, told: "/srv/backup-17"},
		"a key on standard error": {stdout: "done\n", reader: keyed, told: "of stderr"},
		"60 KB":                   {stdout: noise[:60_001], reader: whole, told: noise[:60_001]},
		"a key after noise":       {stdout: noise + "image=v9\n", reader: keyed, told: "v9"},
		"a key after other bytes": {stdout: "gr\xfcn\nimage=v8\n\x00\xff\nimage=v7\n", reader: keyed, told: "v7"},
		"a key before noise":      {stdout: "image=v9\n" + noise, reader: keyed, failure: "step work is too long"},
		"half a key":              {stdout: "base_image=" + strings.Repeat("x", maxPassed-7) + "\n", reader: keyed, failure: "no line image="},
		"a value that is no text": {stdout: "image=v1\nimage=\xfc\n", reader: keyed, failure: "of step work is cut or is not text"},
		"too long":                {stdout: noise, reader: whole, failure: "the output of step work is too long"},
		"not UTF-8":               {stdout: "gr\xfcn", reader: whole, failure: "the output of step work is not valid UTF-8"},
		"a NUL for a script":      {stdout: "a\x00b", reader: script, failure: "the output of step work contains a NUL byte"},
		"a secret for a script":   {stdout: "/srv/[secret pw]", reader: script, failure: "step work contains a secret"},
		"a secret for people":     {stdout: "/srv/[secret pw]", reader: whole, told: "/srv/[secret pw]"},
		"another variable":        {stdout: "a\x00b", reader: strings.Replace(script, "_work", "_workers", 1)},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, func(w *world) {
				w.launch(w.printsOnWeb(test.stdout, "image=of stderr\n"), test.reader)
				if test.failure != "" {
					w.contains(w.reaches(runstate.Failed, test.failure).GetReason(), "step use failed")
				} else if w.reaches(runstate.Succeeded, ""); w.notified() != test.told {
					t.Errorf("told %q, want %q", w.notified(), test.told)
				}
			})
		})
	}
}

func TestReadingASkippedStepWarns(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: find, if: "no", tell: dir}`, `{name: use, tell: '/srv/{{ output "find" }}'}`)
		w.reaches(runstate.Succeeded, "warning in step use: it reads the output of step find, which is empty")
	})
}

func TestOutputThatNoStepReadsStaysOutOfTheRecord(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(w.printsOnWeb("chatter", "chatter"), `{name: other, tell: x}`, `{name: use, tell: '{{ output "other" }}'}`)
		run := w.reaches(runstate.Succeeded, "")
		result := run.GetSteps()[0].GetMachines()[0].GetResults()[0]
		if strings.Contains(run.String(), "chatter") || len(w.kept) != 1 || w.kept[0] != result.GetLog()+" chatterchatter" {
			t.Errorf("the run holds %s, and the logs %q", run, w.kept)
		}
	})
}

func TestTheLogOfARunningCommandIsThatOfItsResult(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [sleep, 9s]}]`))
		w.untilStarted("web-1 sleep 9s")
		log, text := RunningCommand(w.Read(), w.run(), state.CurrentStep(w.run()).GetMachines()[0])
		result := state.CurrentStep(w.reaches(runstate.Succeeded, "")).GetMachines()[0].GetResults()[0]
		if log == "" || log != result.GetLog() || text != result.GetCommand() {
			t.Errorf("running: %q, %q; result: %v", log, text, result)
		}
	})
}

func TestAParentReadsTheOutputOfItsChild(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.install("child", "steps: ["+w.printsOnWeb("\x00\nimage=v2\n", "")+"]")
		w.launch(`{name: build, workflow: {name: child}}`, `{name: a, tell: '{{ output "build.image" }}'}`, `{name: b, tell: '{{ output "build" }}'}`)
		w.reaches(runstate.Failed, "the output of step build contains a NUL byte")
		w.contains(w.notified(), "v2")
	})
}

func TestAnOldAgentsOutputIsPassedOnWithAWarning(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(onWeb(`steps: [{run: [echo, hello]}]`), `{name: use, tell: '{{ output "work" }}'}`)
		w.contains(strings.Join(w.reaches(runstate.Succeeded, "").GetSteps()[0].GetWarnings(), ""), "agents upgrade")
		w.contains(w.notified(), "hello")
	})
}

func TestASecretIsPassedOnButNotRecorded(t *testing.T) {
	run := func(word string) string {
		return `{name: use, machines: {pool: web, steps: [{run: [use, '` + word + `']}]}}`
	}
	for name, test := range map[string]struct{ reader, ran, failure string }{
		"a command":      {reader: run(`{{ output "work.url" }}`), ran: "use db://swordfish@db"},
		"a secret line":  {reader: run(`{{ output "work.PW" }}`), ran: "use marlin"},
		"a message":      {reader: `{name: use, tell: '{{ output "work" }}'}`},
		"an error":       {reader: run(`{{ add 1 (output "work.url") }}`), failure: "the error is not shown"},
		"a stored field": {reader: `{name: use, scale: {pool: web, size: '{{ output "work.url" }}'}}`, failure: "unencrypted"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, func(w *world) {
				w.install("child", "steps: ["+w.printsOnWeb("url=db://[secret pw]@db\n[secret env]\n", "")+"]")
				w.locked(func() {
					w.prints["make"].Unmasked = &agentv1.UnmaskedOutput{
						Stdout: []byte("url=db://swordfish@db\nPW=marlin\n"),
						Masks:  listMasks(map[string]string{"swordfish": "[secret pw]", "PW=marlin": "[secret env]"}),
					}
				})
				w.launch(`{name: work, workflow: {name: child}}`, ask, test.reader)
				w.gate("ask")
				w.failOver()
				w.must(w.answer(admin("bob"), true, ""))
				if test.failure != "" {
					w.reaches(runstate.Failed, test.failure)
				} else {
					w.reaches(runstate.Succeeded, "")
				}
				w.contains(strings.Join(w.commands(), "\n"), test.ran)
				seen := w.run().String() + w.Read().Run("child-1").String() + w.notified() + strings.Join(w.kept, "")
				if strings.Contains(seen, "swordfish") || strings.Contains(seen, "marlin") {
					t.Errorf("people see %s", seen)
				}
			})
		})
	}
}

func TestAnOldWorkflowGetsTheEndOfBothStreams(t *testing.T) {
	long := strings.Repeat("x", 2*maxPassed)
	for stdout, told := range map[string]string{"gr\xfcn\n": "nginx/1.22\ngr?n", long: long[:maxOutput]} {
		inWorld(t, 1, func(w *world) {
			w.install("flow", "writtenFor: 0.2.0, steps: ["+w.printsOnWeb(stdout, "nginx/1.22\n")+`, {name: use, tell: '{{ output "work" }}'}]`)
			w.must(w.start("flow", nil))
			if w.reaches(runstate.Succeeded, ""); w.notified() != told {
				t.Errorf("told %.40q, want %.40q", w.notified(), told)
			}
		})
	}
}

//go:build machine && long

package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/server/provider/host/process"
)

// bootWithin allows for two emulated machines in a row on a busy host.
const bootWithin = 15 * time.Minute

// submit plans and applies the pool. The plan must have the phrases, and name no loss of data beyond them.
func (w *walk) submit(phrases ...string) {
	w.T.Helper()
	file := w.WriteManifest(w.pool.String())
	var err error
	w.plan, err = w.TryCLI("plan", "-f", file)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 2 {
		w.T.Fatalf("want a plan with changes: %v\n%s", err, w.plan)
	}
	w.T.Log(w.plan)
	w.says(w.plan, phrases...)
	for _, loss := range []string{"without the data", "outdated", "starts empty"} {
		if strings.Contains(w.plan, loss) && !strings.Contains(strings.Join(phrases, "\n"), loss) {
			w.T.Errorf("the plan says %q, which the model does not expect", loss)
		}
	}
	w.CLI("apply", "-f", file, "--yes", "--no-wait")
}

func (w *walk) says(text string, phrases ...string) {
	w.T.Helper()
	for _, phrase := range phrases {
		if !strings.Contains(text, phrase) {
			w.T.Errorf("want %q in:\n%s", phrase, text)
		}
	}
}

// awaitStatus returns the rollout's status once that has a phrase.
func (w *walk) awaitStatus(phrase string) (status string) {
	w.T.Helper()
	w.Eventually("the status says "+phrase, bootWithin, func() (err error) {
		if status, err = w.TryCLI("rollout", "status", "db"); !strings.Contains(status, phrase) {
			return errors.Join(errors.New(status), err)
		}
		return nil
	})
	return status
}

// settle waits for the end of the rollout, and has the model expect what the plan said.
func (w *walk) settle() {
	w.T.Helper()
	if out, err := w.TryCLI("rollout", "status", "db", "--wait", "--timeout", bootWithin.String()); err != nil {
		w.T.Errorf("the rollout does not end: %v\n%s", err, out)
	}
	w.WaitReady("db", w.pool.size)
	for _, s := range w.serving() {
		s.runs = w.pool.clone()
		s.replaced = strings.Contains(w.plan, s.name+" is replaced") || strings.Contains(w.plan, "creates "+s.name)
		if strings.Contains(w.plan, "restart store") && w.pool.size == 1 && s.runs.version == s.ran.version {
			w.T.Error("the plan names a restart, which the model does not expect")
		}
	}
	w.plan = ""
}

func (w *walk) apply(phrases ...string) {
	w.T.Helper()
	w.submit(phrases...)
	w.settle()
}

// successor waits for a machine that follows the first slot's.
func (w *walk) successor() (id string) {
	w.Eventually("db-1 has another machine", bootWithin, func() error {
		for _, m := range w.Machines("db") {
			if id = m.Metadata.Name; id != w.slots[0].machine {
				return nil
			}
		}
		return errors.New("it has none")
	})
	return id
}

func (w *walk) create() {
	w.pool = walkPool{provider: "east", size: 1, disks: []walkDisk{{"data", "/data", 2, true}, {"wal", "/wal", 1, true}}}
	w.slots = []*walkSlot{{name: "db-1", volumes: map[string]*volume{}}, {name: "db-2", volumes: map[string]*volume{}}}
	w.apply("creates db-1")
}

func (w *walk) submitChange(phrases ...string) {
	w.pool.version++
	w.submit(phrases...)
	if strings.Contains(w.plan, "No service is ") { // A slow machine may not have answered at all.
		w.T.Error("the plan denies the restart that the model expects")
	}
}

func (w *walk) change() {
	w.submitChange()
	w.settle()
}

func (w *walk) remount() {
	w.anyDisk().path = "/srv/" + w.word()
	w.change()
}

func (w *walk) grow() {
	i := w.rand.IntN(len(w.pool.disks))
	w.pool.disks[i].gib++
	w.apply(fmt.Sprintf("Disk %d grows in place to %d GiB", i+1, w.pool.disks[i].gib))
}

func (w *walk) addDisk() {
	w.pool.disks = append(w.pool.disks, walkDisk{"index", "/index", 1, true})
	w.apply("db-1 is replaced")
}

func (w *walk) reorderInPlace() {
	reordered := w.pool.clone()
	slices.Reverse(reordered.disks)
	out, err := w.TryCLI("apply", "-f", w.WriteManifest(reordered.String()), "--yes", "--no-wait")
	if err == nil {
		w.T.Fatalf("the apply is not refused:\n%s", out)
	}
	w.says(err.Error(), "add new disks at the end")
}

func (w *walk) pause() {
	w.CLI("rollout", "pause", "db")
	w.submitChange()
	w.awaitStatus("paused")
}

func (w *walk) proceed() {
	w.CLI("rollout", "resume", "db")
	w.settle()
}

func (w *walk) hold() {
	w.CLI("machine", "hold", "db-1", "--reason", "looking around")
	w.submitChange("the change waits for a hold")
	w.awaitStatus("looking around")
}

func (w *walk) release() {
	w.CLI("machine", "release", "db-1")
	w.settle()
}

func (w *walk) changeFirstWave() {
	w.submitChange()
	w.awaitStatus("waiting for approval")
	w.slots[0].runs = w.pool.clone()
}

func (w *walk) scaleUp() {
	w.pool.size = 2
	if at := w.slots[1].ran.provider; at != "" {
		w.apply("creates db-2", "the data of db-2 is at "+at)
	} else {
		w.apply("creates db-2")
	}
}

func (w *walk) scaleDown() {
	w.pool.size, w.slots[1].machine = 1, ""
	w.CLI("scale", "db", "1", "--yes")
	w.settle()
}

// unkept returns the disk without keep, and its name in a plan.
func (w *walk) unkept() (*walkDisk, string) {
	i := slices.IndexFunc(w.pool.disks, func(d walkDisk) bool { return !d.keep })
	return &w.pool.disks[i], fmt.Sprintf("kept disk %d (%s)", i+1, w.pool.disks[i].path)
}

func (w *walk) unkeep() {
	w.anyDisk().keep = false
	_, name := w.unkept()
	w.apply("starts without the data on " + name)
}

func (w *walk) replace() {
	d, name := w.unkept()
	w.says(w.CLI("machine", "replace", "db-1", "--yes"), "starts without the data on "+name)
	w.left = map[string]*volume{d.label: w.slots[0].volumes[d.label]}
	delete(w.slots[0].volumes, d.label)
	w.awaitReplacement()
}

func (w *walk) keepAgain() {
	d, name := w.unkept()
	d.keep = true
	w.apply("gets the outdated "+name+" back", "is still deleted with the machine")
}

func (w *walk) killMachine() {
	var vm struct{ Process process.Process }
	record, err := os.ReadFile(filepath.Join(w.DataDir(), "s1", "qemu", w.pool.provider, "machines", w.slots[0].machine, "vm.json"))
	if err := errors.Join(err, json.Unmarshal(record, &vm)); err != nil || vm.Process.PID <= 0 {
		w.T.Fatalf("no process in %q: %v", record, err)
	}
	if err := syscall.Kill(vm.Process.PID, syscall.SIGKILL); err != nil {
		w.T.Fatal(err)
	}
	maps.Copy(w.slots[0].volumes, w.left)
	w.awaitReplacement()
}

func (w *walk) awaitReplacement() {
	w.successor()
	w.settle()
	w.slots[0].replaced = true
}

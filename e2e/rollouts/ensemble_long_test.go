//go:build machine && long

package rollouts

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestEnsembleLong changes an ensemble in every other way, and kills the leader of the control plane in the midst of each.
func TestEnsembleLong(t *testing.T) {
	t.Parallel()
	agents := t.TempDir()
	for _, name := range []string{agentProgram, "provisionr-wireguard-" + runtime.GOARCH} {
		copyProgram(t, filepath.Join(agents, name), name, "")
	}
	d := harness.StartCluster(t, "--servers", "3", "--agent-dir", agents)
	control := d.ConnectToServers()
	control.WaitForVoters()
	manifest := harness.ExampleManifest(t, "zookeeper") + "  osPolicy: {reboot: coordinated}\n"
	apply := func(old, new string) {
		t.Helper()
		if !strings.Contains(manifest, old) {
			t.Fatalf("the manifest has no %q", old)
		}
		manifest = strings.Replace(manifest, old, new, 1)
		d.CLI("apply", "-f", d.WriteManifest(manifest), "--yes", "--no-wait")
	}
	d.CLI("apply", "-f", d.WriteManifest(manifest), "--yes", "--timeout", "15m")
	e := watchEnsemble(t, d, "zk", 5, "1053", "2053")
	e.whole(3)
	byHand := e.byHand(t)
	manifest = strings.Replace(manifest, "  size: 3\n", "", 1) // From here on, scale sets the size.

	boots := func() string { return e.each("ps -o lstart= -p 1") }
	machines := func() (ids string) {
		for _, name := range members(3) {
			ids += d.MachinesBySlot("zk")[name].Metadata.Name + "\n"
		}
		return ids
	}
	var before string
	size := 3
	for _, change := range []struct {
		name          string
		machines      int
		begin         func()
		everywhere    string
		anotherOfEach func() string
	}{
		{name: "from 3 to 5 machines", machines: 5, begin: func() { d.CLI("scale", "zk", "5") },
			everywhere: "grep -q ^server.5= /etc/zookeeper/conf/zoo.cfg"},
		{name: "a changed line on 5 machines", machines: 5, begin: func() {
			apply("purgeInterval=24", "purgeInterval=12")
		}, everywhere: "grep -q purgeInterval=12 /etc/zookeeper/conf/zoo.cfg"},
		{name: "from 5 to 3 machines", machines: 3, begin: func() {
			d.CLI("unprotect", "zk", "--yes")
			d.CLI("scale", "zk", "3")
		}, everywhere: "! grep -q ^server.4= /etc/zookeeper/conf/zoo.cfg"},
		{name: "another environment", machines: 3, begin: func() {
			apply("      enabled: true\n", "      enabled: true\n      override: \"[Service]\\nEnvironment=EDITION=2\\n\"\n")
		}, everywhere: "systemctl show -P Environment zookeeper | grep -q EDITION=2"},
		{name: "a package at another build", machines: 3, begin: func() {
			const other = "version: 3.8.0-11+deb12u1}"
			apply("[zookeeperd,", "[{name: libzookeeper-java, "+other+", {name: zookeeper, "+other+", {name: zookeeperd, "+other+",")
		}, everywhere: "dpkg -s zookeeper | grep -q deb12u1"},
		{name: "a coordinated reboot", machines: 3, begin: func() {
			d.CLI("exec", "pool/zk", "--", "touch", "/run/reboot-required")
		}, everywhere: "true", anotherOfEach: boots},
		{name: "another machine in the place of each", machines: 3, begin: func() {
			for _, name := range members(3) {
				d.CLI("machine", "replace", name, "--yes")
			}
		}, everywhere: "true", anotherOfEach: machines},
	} {
		t.Run(change.name, func(t *testing.T) {
			if change.anotherOfEach != nil {
				before = change.anotherOfEach()
			}
			e.unharmed(t, byHand, size, change.machines, func() {
				change.begin()
				e.midway()
				control.KillServer(control.Leader())
				if change.anotherOfEach != nil {
					e.Eventually("another of each", 15*time.Minute, func() error {
						for i, one := range strings.Split(change.anotherOfEach(), "\n")[:3] {
							if one == "" || strings.Split(before, "\n")[i] == one {
								return fmt.Errorf("zk-%d is away or unchanged: %q", i+1, one)
							}
						}
						return nil
					})
				}
				e.everywhere(change.machines, change.everywhere)
			})
			size = change.machines
		})
	}
	t.Run("another agent", func(t *testing.T) {
		e.unharmed(t, byHand, 3, 3, func() {
			hash := copyProgram(t, filepath.Join(agents, agentProgram), agentProgram, "another build")
			for n := 1; n <= 3; n++ {
				control.KillServer(n)
				control.WaitForVoters()
			}
			upgraded := func(n int) error {
				if all := e.each("sha256sum /usr/local/lib/provisionr/provisionr-agent"); strings.Count(all, hash) < n {
					return fmt.Errorf("they have\n%s", all)
				}
				return nil
			}
			e.everywhere(3, "true")
			// The command fails if its own server is the one that is killed. A second one does the rest.
			var first sync.WaitGroup
			first.Go(func() { _, _ = d.TryCLI("agents", "upgrade", "all") })
			e.Eventually("one machine has it", 3*time.Minute, func() error { return upgraded(1) })
			control.KillServer(control.Leader())
			first.Wait()
			control.WaitForVoters()
			e.Eventually("each machine has it", 5*time.Minute, func() error {
				_, err := d.TryCLI("agents", "upgrade", "all")
				return errors.Join(err, upgraded(3))
			})
			e.everywhere(3, "true")
		})
	})
}

const agentProgram = "provisionr-agent-" + runtime.GOARCH

// copyProgram copies a program, with something at its end that makes it another one and does nothing, and returns its hash.
func copyProgram(t *testing.T, to, name, end string) string {
	t.Helper()
	data, err := os.ReadFile(harness.Binary(name))
	if err != nil {
		t.Fatal(err)
	}
	data = append(data, end...)
	// Servers hold the file open that they have.
	if err := errors.Join(os.WriteFile(to+".new", data, 0o755), os.Rename(to+".new", to)); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// TestEnsembleFails gives an ensemble a configuration with which no server starts: one machine tries it and gets its accepted file back,
// and each way out mends the pool.
func TestEnsembleFails(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	good := harness.ExampleManifest(t, "zookeeper")
	bad := strings.Replace(good, "tickTime=2000", "tickTime=soon", 1)
	// This change is meant to fail, which could take ten minutes with the default deadline.
	bad = strings.Replace(bad, "  rollout:\n", "  rollout:\n    deadline: 45s\n", 1)
	d.CLI("apply", "-f", d.WriteManifest(good), "--yes", "--timeout", "15m")
	e := watchEnsemble(t, d, "zk", 3)
	e.whole(3)
	byHand := e.byHand(t)
	const right = "grep -q tickTime=2000 /etc/zookeeper/conf/zoo.cfg"
	written := func() []string { return strings.Split(e.each("stat --format=%z /etc/zookeeper/conf/zoo.cfg"), "\n") }
	fails := func() {
		t.Helper()
		before := written()
		code, out := d.CLIExitCode("apply", "-f", d.WriteManifest(bad), "--yes", "--timeout", "10m")
		if code != 1 || !strings.Contains(out, "is halted") || !strings.Contains(out, "check.serves") && !strings.Contains(out, "service/zookeeper") {
			t.Errorf("apply ends with %d, wanted 1 and the reason:\n%s", code, out)
		}
		d.Eventually("every machine has the accepted file", time.Minute, func() error {
			if got := e.each("grep tickTime /etc/zookeeper/conf/zoo.cfg"); got != strings.Repeat("tickTime=2000\n", 3) {
				return fmt.Errorf("they have\n%s", got)
			}
			return nil
		})
		tried := 0
		for i, now := range written() {
			if now != before[i] {
				tried++
			}
		}
		if tried != 1 {
			t.Errorf("%d machines have tried what fails, wanted 1", tried)
		}
	}
	t.Run("undone by a person", func(t *testing.T) {
		e.unharmed(t, byHand, 3, 3, func() {
			fails()
			d.CLI("rollout", "undo", "zk", "--yes", "--timeout", "10m")
			e.everywhere(3, right)
		})
	})
	t.Run("corrected", func(t *testing.T) {
		e.unharmed(t, byHand, 3, 3, func() {
			fails()
			d.CLI("apply", "-f", d.WriteManifest(good), "--yes", "--timeout", "10m")
			e.everywhere(3, right)
		})
	})
	t.Run("undone by itself", func(t *testing.T) {
		bad = strings.Replace(bad, "  rollout:\n", "  rollout:\n    onFailure: undo\n", 1)
		e.unharmed(t, byHand, 3, 3, func() {
			d.CLI("apply", "-f", d.WriteManifest(bad), "--yes", "--no-wait")
			d.Eventually("it is undone", 5*time.Minute, func() error {
				if events := d.CLI("events"); !strings.Contains(events, "RolloutUndone") {
					return errors.New("no event tells of it")
				}
				return nil
			})
			e.everywhere(3, right)
		})
	})
}

// midway waits until a machine is being changed.
func (e *ensemble) midway() {
	e.T.Helper()
	e.Eventually("a machine is being changed", 5*time.Minute, func() error {
		if slices.ContainsFunc(e.Machines("zk"), func(m harness.Machine) bool { return harness.PhaseOf(m) != "ready" }) {
			return nil
		}
		rollout, err := e.TryCLI("rollout", "status", "zk", "-o", "json")
		if err == nil && !strings.Contains(rollout, `"turn"`) {
			err = fmt.Errorf("none is: %s", rollout)
		}
		return err
	})
}

//go:build machine

package machines

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/machine/ntp"
)

// TestMachine checks that a pool recovers from faults: a killed machine, a killed server, and a wrong time source.
func TestMachine(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	if !testing.Short() { // Another release needs another root file system.
		d.Debian = harness.DebianRelease{Number: "13", Codename: "trixie"}
	}
	t.Run("killed in mid-boot", func(t *testing.T) { killMachineDuringBoot(t, d) })
	t.Run("an older package", func(t *testing.T) { checkFindsOlderPackage(t, d) })
	t.Run("server killed in mid-apply", func(t *testing.T) { killServerDuringApply(t, d) })
	t.Run("without servers", func(t *testing.T) { checkWithoutServers(t, d) })
	t.Run("a source of time that is off by 10 s", func(t *testing.T) { checkWrongClock(t, d) })
}

// killMachineDuringBoot kills the first machine that boots, and checks that it is replaced.
func killMachineDuringBoot(t *testing.T, d *harness.Cluster) {
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, 2, "")), "--yes", "--no-wait")
	var killed string
	// Building the release's root file system takes minutes where it is not cached.
	d.Eventually("a machine boots and is killed", 15*time.Minute, func() error {
		for _, m := range d.Machines("plain") {
			if harness.PhaseOf(m) == "booting" {
				killed = m.Metadata.Name
				return syscall.Kill(harness.InitPID(t, killed), syscall.SIGKILL)
			}
		}
		return fmt.Errorf("none boots: %v", d.Machines("plain"))
	})
	d.Eventually(killed+" is gone", 3*time.Minute, func() error {
		for _, m := range d.Machines("plain") {
			if m.Metadata.Name == killed {
				return fmt.Errorf("it is %s: %s", harness.PhaseOf(m), m.Status.Reason)
			}
		}
		return nil
	})
	d.WaitReady("plain", 2)
	expectNoLeakedMachines(t, d)
}

// killServerDuringApply repeatedly kills the server while the pool grows and shrinks, and checks that no machine is leaked or
// duplicated.
func killServerDuringApply(t *testing.T, d *harness.Cluster) {
	d.DrainQuickly()
	for round, phase := range []string{"pending", "launching", "booting", "joining"} {
		size := 2 + round%2
		// Alternate between growing to three machines and shrinking to two, and reverse the change after each crash.
		d.CLI("scale", "--yes", "plain", strconv.Itoa(5-size))
		awaitPhase(t, d, phase, 20*time.Second)
		d.Kill()
		d.Start()
		d.CLI("scale", "--yes", "plain", strconv.Itoa(size))
	}
	d.WaitReady("plain", 3)
	expectNoLeakedMachines(t, d)
	d.ExpectDNSRecords(t, "plain")
}

// awaitPhase waits until a machine of the pool is in the phase, all are ready, or the timeout expires. It never fails, because a phase
// may be too short to observe.
func awaitPhase(t *testing.T, d *harness.Cluster, phase string, within time.Duration) {
	t.Helper()
	deadline := time.Now().Add(within)
	for time.Now().Before(deadline) {
		for _, m := range d.Machines("plain") {
			if harness.PhaseOf(m) == phase {
				return
			}
		}
		if harness.AllReady(d.Machines("plain")) {
			return
		}
	}
}

// expectNoLeakedMachines checks that the machines on the host are exactly those in the cluster's state.
func expectNoLeakedMachines(t *testing.T, d *harness.Cluster) {
	t.Helper()
	d.Eventually("machines on the host are those of the state", time.Minute, func() error {
		dirs, err := filepath.Glob(filepath.Join(d.DataDir(), "s1", "local", "machines", "m-*"))
		if err != nil {
			return err
		}
		known := map[string]bool{}
		for _, m := range d.Machines("plain") {
			known[m.Metadata.Name] = true
		}
		if len(dirs) != len(known) {
			return fmt.Errorf("%d on the host, %d in the state", len(dirs), len(known))
		}
		for _, dir := range dirs {
			if !known[filepath.Base(dir)] {
				return fmt.Errorf("%s is on the host and in no record", filepath.Base(dir))
			}
		}
		return nil
	})
}

// checkWithoutServers kills the server, and checks that a machine still resolves names and repairs drift. The pool must be proven again
// after the server restarts.
func checkWithoutServers(t *testing.T, d *harness.Cluster) {
	slots := d.MachinesBySlot("plain")
	one, two := slots["plain-1"], slots["plain-2"]
	pid := harness.InitPID(t, one.Metadata.Name)
	d.Kill()
	digOnMachine := func(args ...string) string {
		return harness.RunOnHost(t, "nsenter", append([]string{"--net=/proc/" + strconv.Itoa(pid) + "/ns/net", "dig", "+short", "@127.0.0.62"},
			args...)...)
	}
	if got := digOnMachine(two.Spec.Fqdn, "A"); got != two.Status.Address {
		t.Errorf("%s is %q without servers, want %s", two.Spec.Fqdn, got, two.Status.Address)
	}
	if got := digOnMachine("-x", two.Status.Address); got != two.Spec.Fqdn+"." {
		t.Errorf("PTR of %s is %q without servers, want %s", two.Status.Address, got, two.Spec.Fqdn)
	}
	managedFile := "/proc/" + strconv.Itoa(pid) + "/root/etc/kept"
	if err := os.WriteFile(managedFile, []byte("spoiled\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.Eventually("the agent repairs without servers", 2*time.Minute, func() error {
		data, err := os.ReadFile(managedFile)
		if err != nil || string(data) != "as desired\n" {
			return fmt.Errorf("%q %w", data, err)
		}
		return nil
	})
	d.Start()
	d.WaitReady("plain", 3)
	d.WaitProven("plain")
}

// checkWrongClock points the machines at an NTP server that is 10 s ahead. Both `verify` and a Prometheus alert must report it.
func checkWrongClock(t *testing.T, d *harness.Cluster) {
	address := d.Subnet.Address(250)
	const alert = `ALERTS{alertname="ProvisionrClockWrong", alertstate="firing", machine="plain-1"}`
	monitor := d.StartPrometheus(t)
	monitor.WaitForResult(`count(provisionr_machine_memory_bytes{pool="plain"} > 0) == 3 unless on () ` + alert)
	link := strings.Fields(harness.RunOnHost(t, "ip", "-o", "addr", "show", "to", d.Subnet.Gateway()+"/32"))[1]
	harness.RunOnHost(t, "ip", "addr", "add", address+"/32", "dev", link)
	conn, err := net.ListenPacket("udp", address+":123")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := (&ntp.Responder{Offset: 10 * time.Second}).Serve(ctx, conn); err != nil {
			t.Errorf("the shifted source: %v", err)
		}
	})
	defer func() { stop(); serving.Wait() }()
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, 3, "ntp: {servers: ["+address+"]}")), "--yes", "--no-wait")
	d.Eventually("verify finds the clock wrong", 2*time.Minute, func() error {
		out, err := d.TryCLI("verify", "plain")
		if err == nil || !strings.Contains(out+err.Error(), "clock") || !strings.Contains(out, "FAIL plain-1 clock") {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	monitor.WaitForResult(alert)
	awaitDashboard(t, monitor)
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, 3, "")), "--yes", "--no-wait")
	d.WaitReady("plain", 3)
	d.WaitProven("plain")
	monitor.WaitForResult("absent(" + alert + ")")
}

//go:build machine

package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// Machine has the fields of a machine's JSON that the tests read.
type Machine struct {
	Metadata struct{ Name string }
	Spec     struct{ Pool, Slot, Fqdn string }
	Status   struct{ Phase, Reason, Address string }
}

// PhaseOf returns a machine's phase in lower case, such as "ready".
func PhaseOf(m Machine) string { return strings.ToLower(strings.TrimPrefix(m.Status.Phase, "PHASE_")) }

// AllReady reports whether all the machines are ready.
func AllReady(ms []Machine) bool {
	for _, m := range ms {
		if PhaseOf(m) != "ready" {
			return false
		}
	}
	return true
}

// Machines returns the machines of a pool.
func (c *Cluster) Machines(pool string) []Machine {
	c.T.Helper()
	var all []Machine
	decode := json.NewDecoder(strings.NewReader(c.CLI("get", "machines", "-o", "json")))
	for {
		var list struct{ Machines, Items []Machine }
		var raw json.RawMessage
		if err := decode.Decode(&raw); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			c.T.Fatal(err)
		}
		if json.Unmarshal(raw, &all) == nil {
			break
		}
		if err := json.Unmarshal(raw, &list); err != nil {
			c.T.Fatal(err)
		}
		all = append(append(all, list.Machines...), list.Items...)
	}
	var inPool []Machine
	for _, m := range all {
		if m.Spec.Pool == pool {
			inPool = append(inPool, m)
		}
	}
	return inPool
}

// MachinesBySlot returns the machines of a pool by the names of their slots, such as "web-1".
func (c *Cluster) MachinesBySlot(pool string) map[string]Machine {
	c.T.Helper()
	slots := map[string]Machine{}
	for _, m := range c.Machines(pool) {
		slots[m.Spec.Slot] = m
	}
	return slots
}

// WaitReady waits until the pool has exactly n machines, all ready.
func (c *Cluster) WaitReady(pool string, n int) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("pool %s has %d ready machines", pool, n), 6*time.Minute, func() error {
		ms := c.Machines(pool)
		for _, m := range ms {
			if PhaseOf(m) != "ready" {
				return fmt.Errorf("%s is %s: %s", m.Spec.Slot, m.Status.Phase, m.Status.Reason)
			}
		}
		if len(ms) != n {
			return fmt.Errorf("it has %d", len(ms))
		}
		return nil
	})
}

// WaitProven waits up to a minute until `provisionr verify` succeeds for a pool. It also checks that the command's JSON output parses.
func (c *Cluster) WaitProven(pool string) {
	c.T.Helper()
	var report string
	c.Eventually("every proof of "+pool+" passes", time.Minute, func() (err error) {
		if table, err := c.TryCLI("verify", pool); err != nil {
			return fmt.Errorf("%w\n%s", err, table)
		}
		// This runs the proofs again, and one may time out on a slow machine.
		if report, err = c.TryCLI("verify", pool, "-o", "json"); err != nil {
			return fmt.Errorf("%w\n%s", err, report)
		}
		return nil
	})
	var matrix any
	if err := json.Unmarshal([]byte(report), &matrix); err != nil {
		c.T.Errorf("verify -o json is not JSON: %v", err)
	}
}

// WaitForReplacement waits until a different machine is in the slot of old.
func (c *Cluster) WaitForReplacement(old Machine, within time.Duration) {
	c.T.Helper()
	c.Eventually(old.Spec.Slot+" is another machine", within, func() error {
		now := c.MachinesBySlot(old.Spec.Pool)[old.Spec.Slot]
		if now.Metadata.Name == "" || now.Metadata.Name == old.Metadata.Name {
			return fmt.Errorf("it is %s, %s: %s", now.Metadata.Name, now.Status.Phase, now.Status.Reason)
		}
		return nil
	})
}

// ReplaceAndWait replaces the machine in a slot and waits until the pool is ready again.
func (c *Cluster) ReplaceAndWait(pool, slot string) {
	c.T.Helper()
	before := c.MachinesBySlot(pool)
	c.CLI("machine", "replace", slot, "--yes")
	c.WaitForReplacement(before[slot], 3*time.Minute)
	c.WaitReady(pool, len(before))
}

// RebootAndCheck reboots the machine in a slot, and checks that the same machine comes back with the files on its disk.
func (c *Cluster) RebootAndCheck(t *testing.T, pool, slot string, size int) {
	before := c.MachinesBySlot(pool)[slot].Metadata.Name
	c.CLI("exec", slot, "--", "sh", "-c", "echo kept >/root/kept; touch /run/before")
	c.CLI(doctest.Args(t, "explanation/repair.md: machine reboot NAME", "NAME", slot)...)
	c.Eventually(slot+" has booted with its disk", 2*time.Minute, func() error {
		out, err := c.TryCLI("exec", slot, "--", "sh", "-c", "test ! -e /run/before && cat /root/kept")
		if err != nil || out != "kept\n" {
			return fmt.Errorf("%q %w", out, err)
		}
		return nil
	})
	c.WaitReady(pool, size)
	if after := c.MachinesBySlot(pool)[slot].Metadata.Name; after != before {
		t.Errorf("the reboot replaced the machine in %s: it was %s and is %s", slot, before, after)
	}
}

// ExpectDNSRecords checks the A and PTR records of a pool's machines, over UDP and TCP.
func (c *Cluster) ExpectDNSRecords(t *testing.T, pool string) {
	s := c.Settings()
	dig := func(args ...string) string {
		return RunOnHost(t, "dig", append([]string{"+short", "+time=2", "-p", s["DNS_PORT"], "@" + s["DNS_ADDRESS"]}, args...)...)
	}
	for _, m := range c.Machines(pool) {
		for _, protocol := range []string{"+notcp", "+tcp"} {
			if got := dig(protocol, m.Spec.Fqdn, "A"); got != m.Status.Address {
				t.Errorf("%s %s A is %q, want %s", protocol, m.Spec.Fqdn, got, m.Status.Address)
			}
			if got := dig(protocol, "-x", m.Status.Address); got != m.Spec.Fqdn+"." {
				t.Errorf("%s PTR of %s is %q, want %s", protocol, m.Status.Address, got, m.Spec.Fqdn)
			}
		}
	}
}

// MachineEvents returns the events of the machine in a slot, one per line of the CLI's output.
func (c *Cluster) MachineEvents(slot string) []string {
	c.T.Helper()
	return strings.Split(c.CLI("events", "--machine", slot), "\n")
}

// CountEvents counts the events about a resource of a machine.
func (c *Cluster) CountEvents(slot, resource string) int {
	c.T.Helper()
	n := 0
	for _, e := range c.MachineEvents(slot) {
		if strings.Contains(e, resource) {
			n++
		}
	}
	return n
}

// AgentChecksum returns the SHA-256 of the agent binary that is running on the machine in a slot.
func (c *Cluster) AgentChecksum(slot string) string {
	c.T.Helper()
	sum, _, _ := strings.Cut(c.CLI("exec", slot, "--", "sh", "-c", "sha256sum < /proc/$(systemctl show -P MainPID provisionr-agent)/exe"), " ")
	return sum
}

// AcceptsTCP reports whether a machine accepts the host's connections on a port.
func AcceptsTCP(m Machine, port string) bool {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(m.Status.Address, port), 10*time.Second)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// InitPID returns the host's process ID of a container's init: the process in the machine's cgroup that has ID 1 in its own namespace.
func InitPID(t testing.TB, machineID string) int {
	t.Helper()
	pid := FindInitPID(machineID)
	if pid == 0 {
		t.Fatalf("machine %s has no init", machineID)
	}
	return pid
}

// FindInitPID is like InitPID, but returns 0 while the machine is down.
func FindInitPID(machineID string) (pid int) {
	for _, pattern := range []string{"/sys/fs/cgroup/provisionr-*/", "/sys/fs/cgroup/unified/provisionr-*/"} {
		dirs, _ := filepath.Glob(pattern + machineID)
		for _, dir := range dirs {
			_ = filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
				if err != nil || e.Name() != "cgroup.procs" {
					return nil
				}
				data, _ := os.ReadFile(path)
				for id := range strings.FieldsSeq(string(data)) {
					status, _ := os.ReadFile("/proc/" + id + "/status")
					if _, ids, ok := strings.Cut(string(status), "\nNSpid:"); ok {
						ids, _, _ = strings.Cut(ids, "\n")
						if all := strings.Fields(ids); len(all) > 1 && all[len(all)-1] == "1" {
							pid, _ = strconv.Atoi(id)
						}
					}
				}
				return nil
			})
		}
	}
	return pid
}

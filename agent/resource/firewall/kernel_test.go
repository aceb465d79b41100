//go:build linux

package firewall

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/need"
)

// TestKernel loads rules into a real kernel, in a network namespace of its own.
func TestKernel(t *testing.T) {
	need.Program(t, "ip", "nft")
	if !hosttest.InNamespace(t) {
		return
	}
	h := host.Host{Root: t.TempDir(), Commands: nft{}, Units: &hosttest.Units{}}
	h.Units.(*hosttest.Units).Set(unit, host.Unit{Load: "loaded", File: "disabled"})
	run := func(rules string) {
		t.Helper()
		if r, err := (nft{}).Run(t.Context(), host.Command{Path: "nft", Args: []string{"-f", "-"}, Stdin: strings.NewReader(rules)}); err != nil || r.Exit != 0 {
			t.Fatalf("nft: %v: %s", err, r.Stderr)
		}
	}
	run("table inet foreign {\n chain c {\n }\n}\n")
	f := New(state([]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}, example...), &h)[0].(*firewall)
	checkAndApply(t, f, "missing in the kernel")
	first, err := f.kernel()
	if err != nil || first == nil {
		t.Fatalf("table %v, %v", first, err)
	}
	// Each outside change of the policy is detected and repaired.
	for name, tampering := range map[string]string{
		"rule":    "add rule inet provisionr input tcp dport 9 accept",
		"policy":  "add chain inet provisionr input { policy accept; }",
		"port":    "add element inet provisionr rule2_ports { 4000 }",
		"dormant": "add table inet provisionr { flags dormant; }",
		"flushed": "flush chain inet provisionr input",
		"chain":   "add chain inet provisionr other",
		"unusual": "add rule inet provisionr input rt ip nexthop 10.0.0.1 accept",
	} {
		run(tampering)
		checkAndApply(t, f, "changed from outside")
		if now, err := f.kernel(); err != nil || now.fingerprint != first.fingerprint {
			t.Errorf("%s: the same rules have another fingerprint, %v", name, err)
		}
	}
	// Outside changes of a member set are reported by address.
	for tampering, want := range map[string]string{
		"add element inet provisionr pool4_zk { 10.6.6.6 }":    "-pool4_zk: 10.6.6.6",
		"delete element inet provisionr pool4_zk { 10.0.0.1 }": "+pool4_zk: 10.0.0.1",
	} {
		run(tampering)
		checkAndApply(t, f, want)
	}
	checkCountersSurviveJoin(t, &h)
	whole := New(golden(), &h)[0].(*firewall)
	checkAndApply(t, whole, "loaded from other rules")
	if d, err := New(golden(), &h)[0].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("after a start of the agent: diff = %q, %v; want none", d.Diff, err)
	}
	run("add rule inet foreign c accept") // not ours
	if d, err := whole.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("after a change of another table: diff = %q, %v; want none", d.Diff, err)
	}
	off := state(nil)
	off.Pool.Firewall.Enabled = false
	checkAndApply(t, New(off, &h)[0].(*firewall), "exists, wanted absent")
	if now, err := readKernelTable(); now != nil || err != nil {
		t.Errorf("the table stayed: %v, %v", now, err)
	}
}

// The fingerprint is stored on machines. If its format changed, an upgraded agent would report drift and reload the table.
func TestFingerprintKeepsItsForm(t *testing.T) {
	need.Program(t, "ip", "nft")
	if !hosttest.InNamespace(t) {
		return
	}
	const rules = "add table inet provisionr; add chain inet provisionr c; add rule inet provisionr c accept comment x;" +
		"add set inet provisionr s { type inet_service; elements = { 22, 80 }; }"
	if out, err := exec.Command("nft", rules).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const want = "f56aafa5aa9eadcdb2084b79db3be97595f5e650ec2da8e3e1f4ecb00683de11"
	if now, err := readKernelTable(); err != nil || now.fingerprint != want {
		t.Errorf("got %v, %v, want %s", now, err, want)
	}
}

// nft runs the real nft.
type nft struct{}

func (nft) Run(ctx context.Context, c host.Command) (host.Result, error) {
	cmd := exec.CommandContext(ctx, c.Path, c.Args...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = c.Stdin, &stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return host.Result{Exit: exit.ExitCode(), Stderr: stderr.Bytes()}, nil
	}
	return host.Result{Stderr: stderr.Bytes()}, err
}

// checkCountersSurviveJoin checks that a rejected packet is counted, and that the counter is not reset when a machine joins the pool.
func checkCountersSurviveJoin(t *testing.T, h *host.Host) {
	t.Helper()
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s := state([]string{"10.0.0.1"}, example...)
	s.Pool.Firewall.Egress = append(s.Pool.Firewall.Egress, rule("web", "tcp", [][2]uint32{{443, 443}}, []string{"198.51.100.0/24"}, nil))
	checkAndApply(t, New(s, h)[0].(*firewall), "loaded from other rules")
	// A packet reaches the output chain only if it has a route, so add an interface with a directly connected network.
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	run("ip", "link", "add", "d0", "type", "veth", "peer", "name", "d1")
	run("ip", "address", "add", "203.0.113.1/24", "dev", "d0")
	run("ip", "link", "set", "d0", "up")
	if _, err := net.Dial("tcp", "203.0.113.9:80"); err == nil || errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("outbound connection: %v, want an immediate rejection", err)
	}
	refused := func() uint64 {
		t.Helper()
		all, err := Counters(h)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range all {
			if c.Name == "out-refused" {
				return c.Packets
			}
		}
		t.Fatalf("no counter named out-refused: %v", all)
		return 0
	}
	before := refused()
	s = state([]string{"10.0.0.1", "10.0.0.9"}, example...)
	s.Pool.Firewall.Egress = append(s.Pool.Firewall.Egress, rule("web", "tcp", [][2]uint32{{443, 443}}, []string{"198.51.100.0/24"}, nil))
	checkAndApply(t, New(s, h)[0].(*firewall), "+pool4_zk: 10.0.0.9")
	if after := refused(); before == 0 || after < before {
		t.Errorf("counted %d, and %d after a machine joined; want a positive count that does not drop", before, after)
	}
}

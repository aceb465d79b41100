//go:build machine

package rollouts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// changeEnsemble changes the example's ZooKeeper ensemble in several ways while clients write and read. No change may disrupt them much
// more than a manual rolling restart does.
func changeEnsemble(t *testing.T, d *harness.Cluster) {
	manifest := harness.ExampleManifest(t, "zookeeper")
	e := watchEnsemble(t, d, "zk", 4)
	e.awaitAllServing(3)
	baseline := e.measureManualRestart(t)

	t.Run("a changed line of a file", func(t *testing.T) {
		manifest = strings.Replace(manifest, "autopurge.purgeInterval=24", "autopurge.purgeInterval=12", 1)
		e.expectLimitedImpact(t, baseline, 3, 3, func() {
			d.CLI("apply", "-f", d.WriteManifest(manifest), "--yes", "--timeout", "10m")
			e.awaitRolledOut(3, "grep -q purgeInterval=12 /etc/zookeeper/conf/zoo.cfg")
		})
	})
	t.Run("protection", func(t *testing.T) {
		const process = "systemctl show -P InvocationID zookeeper"
		before := e.runOnEach(process)
		d.ExpectFailure("provisionr unprotect zk", "delete", "pool", "zk", "--yes")
		d.CLI("unprotect", "zk", "--yes")
		d.ExpectFailure("quorum", "scale", "--yes", "zk", "2")
		d.CLI("protect", "zk")
		d.CLI("wait", "pool/zk", "--for", "ready")
		if after := e.runOnEach(process); after != before {
			t.Errorf("servers restarted: the processes were\n%s\nand are\n%s", before, after)
		}
	})
	if testing.Short() {
		return
	}
	t.Run("a workflow restarts each server", func(t *testing.T) {
		e.expectLimitedImpact(t, baseline, 3, 3, func() {
			d.CLI("workflow", "install", "zookeeper-restart")
			d.CLI("workflow", "run", "zookeeper-restart")
			e.awaitAllServing(3)
		})
	})
	t.Run("one more machine", func(t *testing.T) {
		e.expectLimitedImpact(t, baseline, 3, 4, func() {
			d.CLI("scale", "zk", "4")
			e.awaitRolledOut(4, "grep -q ^server.4= /etc/zookeeper/conf/zoo.cfg")
		})
	})
}

// members returns the slot names of the first n machines.
func members(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("zk-%d", i+1))
	}
	return names
}

// awaitAllServing waits until one of n servers leads and all others follow.
func (e *ensemble) awaitAllServing(n int) {
	e.T.Helper()
	since := time.Now()
	// Poll as often as the servers' modes are sampled, because this wait is part of the timing of manual restarts.
	for waitInterval(e.T.Context()) {
		modes := e.modes(members(n), since)
		slices.Sort(modes)
		if modes[n-1] == "leader" && modes[0] == "follower" && modes[n-2] == "follower" {
			return
		}
		if time.Since(since) > 3*time.Minute {
			e.T.Fatalf("%d servers have the modes %v, want one leader and otherwise followers", n, modes)
		}
	}
}

// awaitRolledOut waits until the rollout is finished, a shell command succeeds on each of n machines, and all n ZooKeeper servers are
// serving.
func (e *ensemble) awaitRolledOut(n int, command string) {
	e.T.Helper()
	e.CLI("rollout", "status", "zk", "--wait", "--timeout", "20m")
	e.Eventually(command+" on all machines", 5*time.Minute, func() error {
		for _, name := range members(n) {
			if _, err := e.TryCLI("exec", name, "--", "sh", "-c", command); err != nil {
				return err
			}
		}
		return nil
	})
	e.WaitReady("zk", n)
	e.awaitAllServing(n)
}

// measureManualRestart restarts the servers one at a time, the leader last, and returns the effect on clients. This is the baseline for
// other changes: the cost of one ZooKeeper election on this host.
func (e *ensemble) measureManualRestart(t testing.TB) clientImpact {
	t.Helper()
	impact := e.measureImpact(members(3), func() {
		names := members(3)
		modes := e.modes(names, time.Time{})
		slices.SortFunc(names, func(a, b string) int {
			return cmp.Compare(modes[slices.Index(members(3), a)], modes[slices.Index(members(3), b)]) // "follower" sorts first.
		})
		for _, name := range names {
			e.CLI("exec", name, "--", "systemctl", "restart", "zookeeper")
			e.awaitAllServing(3)
		}
	})
	t.Logf("by hand: %s", impact)
	return impact
}

// expectLimitedImpact runs change, and fails the test if an acknowledged write is lost or clients are disrupted much more than in the
// baseline. before and after are the numbers of servers.
func (e *ensemble) expectLimitedImpact(t *testing.T, baseline clientImpact, before, after int, change func()) clientImpact {
	t.Helper()
	impact := e.measureImpact(members(min(before, after)), change)
	t.Log(impact)
	lost, err := e.lostWrites("zk-1." + e.Settings()["DOMAIN"])
	if err != nil || len(lost) > 0 {
		t.Errorf("%d acknowledged writes are lost, such as %q: %v", len(lost), lost[:min(3, len(lost))], err)
	}
	if limit := baseline.stallLimit(); impact.stall > limit || impact.unserved > limit {
		t.Errorf("writes stalled for %s and no majority served for %s; the baseline's stall is %s", impact.stall, impact.unserved, baseline.stall)
	}
	// Compare with the baseline rather than with zero, because on a busy host a late probe makes a server appear down.
	if impact.down > baseline.down+time.Second || impact.split > 0 {
		t.Errorf("fewer than a majority ran for %s, and there were two leaders for %s", impact.down, impact.split)
	}
	return impact
}

// stallLimit returns the longest acceptable stall, given this baseline. It has a margin because elections are partly random and the
// host has other load.
func (l clientImpact) stallLimit() time.Duration { return 2*l.stall + time.Second }

// runOnEach runs a shell command on the first three machines and returns the first line of what each prints.
func (e *ensemble) runOnEach(command string) (lines string) {
	e.T.Helper()
	for _, name := range members(3) {
		out, _ := e.TryCLI("exec", name, "--", "sh", "-c", command)
		line, _, _ := strings.Cut(out, "\n")
		lines += line + "\n"
	}
	return lines
}

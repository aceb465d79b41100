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

// changeEnsemble changes the example's ensemble in several ways while clients write to it and read from it: none of them may cost more
// than a restart of one server by hand does.
func changeEnsemble(t *testing.T, d *harness.Cluster) {
	manifest := harness.ExampleManifest(t, "zookeeper")
	e := watchEnsemble(t, d, "zk", 4)
	e.whole(3)
	byHand := e.byHand(t)

	t.Run("a changed line of a file", func(t *testing.T) {
		manifest = strings.Replace(manifest, "autopurge.purgeInterval=24", "autopurge.purgeInterval=12", 1)
		e.unharmed(t, byHand, 3, 3, func() {
			d.CLI("apply", "-f", d.WriteManifest(manifest), "--yes", "--timeout", "10m")
			e.everywhere(3, "grep -q purgeInterval=12 /etc/zookeeper/conf/zoo.cfg")
		})
	})
	t.Run("protection", func(t *testing.T) {
		const process = "systemctl show -P InvocationID zookeeper"
		before := e.each(process)
		d.ExpectFailure("provisionr unprotect zk", "delete", "pool", "zk", "--yes")
		d.CLI("unprotect", "zk", "--yes")
		d.ExpectFailure("quorum", "scale", "zk", "2")
		d.CLI("protect", "zk")
		d.CLI("wait", "pool/zk", "--for", "ready")
		if after := e.each(process); after != before {
			t.Errorf("servers restarted: the processes were\n%s\nand are\n%s", before, after)
		}
	})
	if testing.Short() {
		return
	}
	t.Run("a workflow restarts each server", func(t *testing.T) {
		e.unharmed(t, byHand, 3, 3, func() {
			d.CLI("workflow", "install", "zookeeper-restart")
			d.CLI("workflow", "run", "zookeeper-restart")
			e.whole(3)
		})
	})
	t.Run("one more machine", func(t *testing.T) {
		e.unharmed(t, byHand, 3, 4, func() {
			d.CLI("scale", "zk", "4")
			e.everywhere(4, "grep -q ^server.4= /etc/zookeeper/conf/zoo.cfg")
		})
	})
}

// members are the names of the first n machines.
func members(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("zk-%d", i+1))
	}
	return names
}

// whole waits until one of n servers leads and all others follow.
func (e *ensemble) whole(n int) {
	e.T.Helper()
	since := time.Now()
	// Restarts by hand are timed with this, so it looks as often as the servers are asked.
	for pause(e.T.Context()) {
		modes := e.modes(members(n), since)
		slices.Sort(modes)
		if modes[n-1] == "leader" && modes[0] == "follower" && modes[n-2] == "follower" {
			return
		}
		if time.Since(since) > 3*time.Minute {
			e.T.Fatalf("%d servers are no ensemble: they are %v", n, modes)
		}
	}
}

// everywhere waits until a change is proven on n machines, a shell command succeeds on each, and they are a whole ensemble.
func (e *ensemble) everywhere(n int, command string) {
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
	e.whole(n)
}

// byHand restarts one server after the other as a careful person would, the leader last, and returns what clients live through: what
// ZooKeeper itself takes to elect a leader, as this host measures it.
func (e *ensemble) byHand(t testing.TB) lived {
	t.Helper()
	l := e.during(members(3), func() {
		names := members(3)
		modes := e.modes(names, time.Time{})
		slices.SortFunc(names, func(a, b string) int {
			return cmp.Compare(modes[slices.Index(members(3), a)], modes[slices.Index(members(3), b)]) // follower, leader
		})
		for _, name := range names {
			e.CLI("exec", name, "--", "systemctl", "restart", "zookeeper")
			e.whole(3)
		}
	})
	t.Logf("by hand: %s", l)
	return l
}

// unharmed fails the test unless clients live through a change as they do through a restart by hand. The ensemble has so many
// servers before and after.
func (e *ensemble) unharmed(t *testing.T, byHand lived, before, after int, change func()) lived {
	t.Helper()
	l := e.during(members(min(before, after)), change)
	t.Log(l)
	lost, err := e.lost("zk-1." + e.Settings()["DOMAIN"])
	if err != nil || len(lost) > 0 {
		t.Errorf("%d acknowledged writes are lost, as %q: %v", len(lost), lost[:min(3, len(lost))], err)
	}
	if limit := byHand.longestStall(); l.stall > limit || l.unserved > limit {
		t.Errorf("nobody could write for %s, or a majority was away for %s; by hand it takes %s", l.stall, l.unserved, byHand.stall)
	}
	// A server that is asked too late on a busy host seems to be away: it does so by hand as well.
	if l.down > byHand.down+time.Second || l.split > 0 {
		t.Errorf("fewer than a majority ran for %s, two led for %s", l.down, l.split)
	}
	return l
}

// longestStall is the longest that another election may take. It has a random part, and this host other work.
func (l lived) longestStall() time.Duration { return 2*l.stall + time.Second }

// each runs a shell command on the first three machines and returns the first line of what each prints.
func (e *ensemble) each(command string) (lines string) {
	e.T.Helper()
	for _, name := range members(3) {
		out, _ := e.TryCLI("exec", name, "--", "sh", "-c", command)
		line, _, _ := strings.Cut(out, "\n")
		lines += line + "\n"
	}
	return lines
}

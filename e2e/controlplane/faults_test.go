//go:build machine

package controlplane

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

var (
	faultCount   = flag.Int("faults", 54, "least number of faults to inject")
	faultSeed    = flag.Uint64("seed", 1, "seed of the order, victims and durations of faults")
	clusterCount = flag.Int("clusters", 1, "number of clusters that share the faults, side by side")
)

// longestFault is long enough for the other servers to elect a leader and accept writes.
const longestFault = 1800 * time.Millisecond

// fault is a kind of failure. inject causes it at the victim, calls wait, which blocks for the fault's duration, and then repairs it.
type fault struct {
	name   string
	inject func(c *cluster, victim *node, wait func())
}

// basicFaults are those of the -short run.
var basicFaults = []fault{
	{"kill", outage(syscall.SIGKILL, func(*node) {})},
	{"pause", pause},
	{"isolation", partition(func(victim, b, c *node) { cut(victim, b); cut(victim, c) })},
}

var allFaults = append(basicFaults,
	fault{"graceful stop", outage(syscall.SIGTERM, func(*node) {})},
	fault{"power loss", outage(syscall.SIGKILL, dropUnsyncedData)},
	fault{"torn commit", outage(syscall.SIGKILL, tearCommit)},
	fault{"power loss everywhere", blackout},
	fault{"one link down", partition(func(victim, b, _ *node) { cut(victim, b) })},
	fault{"all links down", partition(func(a, b, c *node) { cut(a, b); cut(b, c); cut(c, a) })},
	fault{"one-way partition", partition(func(victim, b, c *node) {
		b.drop("ip saddr " + victim.address + " tcp dport 7445")
		c.drop("ip saddr " + victim.address + " tcp dport 7445")
	})},
	fault{"packet loss", partition(func(victim, _, _ *node) { victim.drop("ip id & 3 == 0") })},
	fault{"clock an hour ahead", clockJump(time.Hour)},
	fault{"clock an hour behind", clockJump(-time.Hour)},
	fault{"clock a year ahead", clockJump(366 * 24 * time.Hour)},
	fault{"full disk", fillDisk},
	fault{"stalled disk", stallDisk},
	fault{"flipped bits in the log", corruption("raft/log.*")},
	fault{"flipped bits in snapshots", corruption("raft/snapshots/*/state.bin")},
)

// roundsPerCluster keeps a long run fast: a restart loads every remembered request and replays the log since the last snapshot, so
// faults get slower as a cluster ages.
const roundsPerCluster = 8

// TestFaults injects faults one after another, in rounds that have each kind once. The cluster must recover from each, and the
// history of each round must be linearizable.
func TestFaults(t *testing.T) {
	if testing.Short() {
		c := newCluster(t, currentRelease, newNodes(t, 3))
		c.underLoad(func() {
			for _, f := range basicFaults {
				f.inject(c, c.leader(), func() { <-time.After(longestFault) })
			}
			c.leader()
		})
		return
	}
	if *clusterCount > 1 {
		runSideBySide(t)
		return
	}
	// This saves CPU time that would go into spinning threads and into collecting small heaps.
	t.Setenv("GOMAXPROCS", "1")
	t.Setenv("GOGC", "400")
	random, injected, writes := rand.New(rand.NewPCG(*faultSeed, 0)), 0, uint64(0)
	for injected < *faultCount && !t.Failed() {
		t.Run("cluster", func(t *testing.T) {
			nodes := newNodes(t, 3)
			for _, n := range nodes {
				n.formatDisk()
			}
			c := newCluster(t, currentRelease, nodes)
			c.forceSnapshots()
			for round := 0; round < roundsPerCluster && injected < *faultCount; round++ {
				writes += c.underLoad(func() { c.injectAll(random) })
				injected += len(allFaults)
				t.Logf("verified %d faults and %d acknowledged writes, each applied exactly once", injected, writes)
			}
		})
	}
	reportFaults(t, injected)
}

func reportFaults(t *testing.T, count int) {
	if !t.Failed() {
		printResult("faults_survived", float64(count), "faults", 5000, count >= 5000)
	}
}

// runSideBySide divides the faults among copies of this test, each with the next seed and its own namespaces.
func runSideBySide(t *testing.T) {
	rounds := (*faultCount-1)/(*clusterCount*len(allFaults)) + 1
	var copies sync.WaitGroup
	for i := range uint64(*clusterCount) {
		seed := fmt.Sprint(*faultSeed + i)
		cmd := exec.Command(os.Args[0], "-test.v", "-test.run=^TestFaults$", "-seed", seed, "-faults", fmt.Sprint(rounds*len(allFaults)))
		output, err := cmd.StdoutPipe()
		check(t, err)
		cmd.Env, cmd.Stderr = append(os.Environ(), isolated+"="), cmd.Stdout
		check(t, cmd.Start())
		copies.Go(func() {
			for lines := bufio.NewScanner(output); lines.Scan(); {
				fmt.Printf("seed %s: %s\n", seed, lines.Text())
			}
			if err := cmd.Wait(); err != nil {
				t.Errorf("seed %s: %v", seed, err)
			}
		})
	}
	copies.Wait()
	reportFaults(t, *clusterCount*rounds*len(allFaults))
}

// injectAll injects each kind of fault once. Most are brief, and so end in the middle of an election or before it.
func (c *cluster) injectAll(random *rand.Rand) {
	for _, i := range random.Perm(len(allFaults)) {
		f, victim, role, duration := allFaults[i], c.leader(), "leader", longestFault>>random.IntN(6)
		if random.IntN(3) == 0 {
			victim, role = nextNode(c.nodes, victim), "follower"
		}
		c.t.Logf("%s: %s, %s %s, for %s", time.Now().Format(time.StampMilli), f.name, role, victim.name, duration)
		f.inject(c, victim, func() { <-time.After(duration) })
	}
	c.leader()
}

func printResult(name string, value float64, unit string, goal float64, met bool) {
	verdict := map[bool]string{true: "ok", false: "short"}[met]
	fmt.Printf("RESULT raft_%s %.4g %s goal %.4g %s\n", name, value, unit, goal, verdict)
}

// forceSnapshots restores the current state, which leaves a snapshot with a written value on every server's disk.
func (c *cluster) forceSnapshots() {
	eventually(c.t, "the first write succeeds", func(ctx context.Context) error { return c.nodes[0].write(ctx, valuePrefix) })
	c.cli(c.leader(), "cluster snapshot save "+c.dir+"/snapshot")
	c.cli(c.leader(), "cluster snapshot restore --yes "+c.dir+"/snapshot")
}

// outage stops a server with a signal, damages its disk, and starts it again.
func outage(signal syscall.Signal, damage func(*node)) func(*cluster, *node, func()) {
	return func(c *cluster, victim *node, wait func()) {
		victim.stop(signal)
		damage(victim)
		wait()
		c.start(victim)
	}
}

func blackout(c *cluster, _ *node, _ func()) {
	for _, n := range c.nodes {
		check(c.t, n.process.Kill())
	}
	for _, n := range c.nodes {
		<-n.exited
		dropUnsyncedData(n)
		c.start(n)
	}
}

// pause suspends the victim's process, which looks to it as if all its clocks had jumped ahead.
func pause(c *cluster, victim *node, wait func()) {
	check(c.t, victim.process.Signal(syscall.SIGSTOP))
	wait()
	check(c.t, victim.process.Signal(syscall.SIGCONT))
}

// partition filters packets. Clients still reach every server, so a deposed leader has the chance to answer with stale data.
func partition(filter func(victim, b, c *node)) func(*cluster, *node, func()) {
	return func(c *cluster, victim *node, wait func()) {
		next := nextNode(c.nodes, victim)
		filter(victim, next, nextNode(c.nodes, next))
		wait()
		for _, n := range c.nodes {
			shell(c.t, "nsenter --net=/run/netns/%s nft flush ruleset", n.name)
		}
	}
}

func cut(a, b *node) {
	a.drop("ip saddr " + b.address)
	b.drop("ip saddr " + a.address)
}

// formatDisk gives a node an ext4 file system of its own.
func (n *node) formatDisk() {
	shell(n.t, "truncate -s 256M %[1]s.img; mkfs.ext4 -q -b 4096 -m 0 %[1]s.img; mount -o loop %[1]s.img %[1]s", n.disk)
	n.t.Cleanup(func() {
		n.stop(syscall.SIGKILL)
		shell(n.t, "umount %s", n.disk)
	})
}

// ownDisk returns the node's mount point. It fails without one, because the fault would then hit the host's file system.
func (n *node) ownDisk() string {
	shell(n.t, "mountpoint %s", n.disk)
	return n.disk
}

// dropUnsyncedData shuts the file system down without flushing data or journal, as a power loss does, and mounts it again.
func dropUnsyncedData(n *node) {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH in linux/ext4.h
	root, err := os.Open(n.ownDisk())
	check(n.t, err)
	check(n.t, unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush))
	check(n.t, root.Close())
	shell(n.t, "umount %[1]s; mount -o loop %[1]s.img %[1]s", n.disk)
}

func fillDisk(c *cluster, victim *node, wait func()) {
	shell(c.t, "cd %s; ! fallocate -l 1G filler; test $(stat -f -c %%a .) -lt 256", victim.ownDisk())
	wait()
	shell(c.t, "cd %s; rm filler; sync .", victim.disk) // A power loss must not bring it back.
}

func stallDisk(c *cluster, victim *node, wait func()) {
	shell(c.t, "fsfreeze --freeze %s", victim.ownDisk())
	defer shell(c.t, "fsfreeze --unfreeze %s", victim.disk)
	wait()
}

func editFile(t testing.TB, path string, edit func([]byte) []byte) {
	data, err := os.ReadFile(path)
	check(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_SYNC, 0)
	check(t, err)
	defer f.Close()
	_, err = f.Write(edit(data))
	check(t, err)
}

// tearCommit leaves the log as if the power had failed halfway through the next commit. bbolt commits by overwriting the older
// of its two meta pages; here that page has its new transaction id but its old checksum.
func tearCommit(n *node) {
	const txid = 64 // offset in a meta page
	editFile(n.t, n.data("raft/log.db"), func(db []byte) []byte {
		older, newer := db[txid:], db[os.Getpagesize()+txid:]
		if binary.NativeEndian.Uint64(older) > binary.NativeEndian.Uint64(newer) {
			older, newer = newer, older
		}
		binary.NativeEndian.PutUint64(older, binary.NativeEndian.Uint64(newer)+1)
		return db
	})
}

// corruption flips one bit of each written value in a server's files. The server must refuse to start and name the remedy, which
// is then applied.
func corruption(pattern string) func(*cluster, *node, func()) {
	return func(c *cluster, victim *node, _ func()) {
		// The log needs a value that is newer than the snapshot.
		before := c.register()
		eventually(c.t, victim.name+" has a new value", func(ctx context.Context) error {
			if r, err := victim.read(ctx); err != nil || r == before {
				return fmt.Errorf("it has %v: %w", r, err)
			}
			return nil
		})
		victim.stop(syscall.SIGKILL)
		files, err := filepath.Glob(victim.data(pattern))
		check(c.t, err)
		flipped := []byte(valuePrefix)
		flipped[0] ^= 1
		for _, path := range files {
			editFile(c.t, path, func(data []byte) []byte { return bytes.ReplaceAll(data, []byte(valuePrefix), flipped) })
		}
		if c.start(victim); c.becomesReady(victim) || !strings.Contains(shell(c.t, "tail -n 1 %s", victim.log), "join again") {
			c.t.Fatalf("%s did not report the damage in %q", victim.name, files)
		}
		survivor := nextNode(c.nodes, victim)
		c.cli(survivor, "cluster remove --yes "+victim.name)
		check(c.t, os.RemoveAll(victim.data()))
		c.join(victim, survivor)
	}
}

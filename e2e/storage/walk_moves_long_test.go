//go:build machine

package storage

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// beginMove starts moving the pool to the provider west, with its disks reordered and the first one smaller. A move copies the data in
// two passes: the first while the service runs, and the final one after stopping it. beginMove pauses the rollout before the service is
// stopped, and waits for the end of the first pass.
func (w *walk) beginMove() {
	for _, d := range w.pool.disks {
		w.populate(slotDisk{w.slots[0], d})
	}
	w.beforeMove = w.pool.clone()
	w.pool.provider, w.pool.disks[0].gib = "west", 1
	w.pool.disks = slices.Concat(w.pool.disks[1:], w.pool.disks[:1])
	w.submit("from provider east to provider west", w.copyAnnouncement(), "onto 1 GiB", "the data of db-2 is at east")
	next := w.awaitSuccessor()
	w.CLI("rollout", "pause", "db")
	w.Eventually("the first pass is done", bootTimeout, func() error {
		if !w.getMachine(next).Status.Agent.Copy.Done {
			return errors.New(w.awaitStatus("db"))
		}
		return nil
	})
}

func (w *walk) copyAnnouncement() string {
	return "The data in " + strings.Join(w.pool.paths(), ", ") + " is copied"
}

// largeFile returns the path of a large file that steps create on the disk that the move makes smaller.
func (w *walk) largeFile() string { return w.beforeMove.disks[0].path + "/ballast" }

// outgrow writes more data than fits on the new disk, which must halt the move. The following comparison with the model verifies that
// the service was never stopped.
func (w *walk) outgrow() {
	w.sh("db-1", "fallocate -l 1200M "+w.largeFile())
	w.expectPhrases(w.awaitStatus("the new disk has room for"), "MiB of data", "raise sizeGib")
	w.CLI("rollout", "resume", "db")
	w.T.Log(w.awaitStatus("halted"))
}

func (w *walk) makeRoom() {
	w.sh("db-1", "rm "+w.largeFile())
	w.awaitMove()
}

// awaitMove waits until db-1 has moved. It tolerates a halted rollout, which must resume by itself once the copy succeeds.
func (w *walk) awaitMove() {
	w.Eventually("db-1 has moved", bootTimeout, func() error {
		if all := w.Machines("db"); len(all) != 1 || all[0].Metadata.Name == w.slots[0].machine || !harness.AllReady(all) {
			return errors.New(w.awaitStatus("db"))
		}
		return nil
	})
	w.awaitRollout()
}

// undoMove moves the pool back, and restarts the agents of both machines while a large file is being copied. The copy must resume
// without losing its progress. The old machine's network is throttled to leave time for the restarts.
func (w *walk) undoMove() {
	const size = 16 << 20
	const link = "dev $(ip -o route show default | cut -d' ' -f5) root"
	old := w.slots[0].machine
	sum := w.sh(old, fmt.Sprintf("head -c %d /dev/urandom | tee %s | cksum", size, w.largeFile()))
	w.sh(old, "tc qdisc replace "+link+" tbf rate 400kbit burst 16k latency 200ms")
	w.pool = w.beforeMove.clone()
	w.plan = w.CLI("rollout", "undo", "db", "--yes", "--no-wait")
	w.expectPhrases(w.plan, "from provider west to provider east", w.copyAnnouncement())
	next, arrived := w.awaitSuccessor(), 0
	for _, machine := range []string{next, old} {
		var before int
		w.Eventually("more of the file arrives", bootTimeout, func() (err error) {
			if before, err = w.largeFileSizeOn(next); before <= arrived {
				return errors.Join(fmt.Errorf("it has %d bytes", before), err)
			}
			return nil
		})
		w.restartAgent(machine)
		var err error
		if arrived, err = w.largeFileSizeOn(next); err != nil || arrived < before || arrived >= size {
			w.T.Errorf("want a copy that is under way and has lost nothing: %v", err)
		}
		w.T.Logf("the agent of %s was restarted between byte %d and byte %d of %d", machine, before, arrived, size)
	}
	w.sh(old, "tc qdisc del "+link)
	w.awaitMove()
	if got := w.sh("db-1", fmt.Sprintf("cksum <%s; rm %[1]s", w.largeFile())); got != sum {
		w.T.Errorf("the file has the checksum and size %s, want %s", got, sum)
	}
}

func (w *walk) largeFileSizeOn(machine string) (bytes int, err error) {
	out, err := w.TryCLI("exec", machine, "--", "stat", "-c", "%s", w.largeFile())
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(out))
}

// restartAgent kills a machine's agent, and waits until systemd has restarted it.
func (w *walk) restartAgent(machine string) {
	const show = "systemctl show -P MainPID provisionr-agent"
	pid := w.sh(machine, show)
	_, _ = w.TryCLI("exec", machine, "--", "sh", "-c", "kill -KILL "+pid) // The killed agent cannot send the result.
	w.Eventually("another agent answers", 3*time.Minute, func() error {
		now, err := w.TryCLI("exec", machine, "--", "sh", "-c", show)
		if strings.TrimSpace(now) == pid {
			return errors.New("it is the same")
		}
		return err
	})
}

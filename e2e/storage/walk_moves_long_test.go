//go:build machine && long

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

// beginMove gives every disk another position, and the first a smaller size. It pauses before the turn, and waits for the first pass.
func (w *walk) beginMove() {
	for _, d := range w.pool.disks {
		w.populate(place{w.slots[0], d})
	}
	w.unmoved = w.pool.clone()
	w.pool.provider, w.pool.disks[0].gib = "west", 1
	w.pool.disks = slices.Concat(w.pool.disks[1:], w.pool.disks[:1])
	w.submit("from provider east to provider west", w.copiesAll(), "onto 1 GiB", "the data of db-2 is at east")
	next := w.successor()
	w.CLI("rollout", "pause", "db")
	w.Eventually("the first pass is done", bootWithin, func() error {
		if !w.get(next).Status.Agent.Copy.Done {
			return errors.New(w.awaitStatus("db"))
		}
		return nil
	})
}

func (w *walk) copiesAll() string {
	return "The data in " + strings.Join(w.pool.paths(), ", ") + " is copied"
}

// ballast is a large file on the disk that the move makes smaller.
func (w *walk) ballast() string { return w.unmoved.disks[0].path + "/ballast" }

// outgrow must halt the move. The check then shows that the service was never stopped.
func (w *walk) outgrow() {
	w.sh("db-1", "fallocate -l 1200M "+w.ballast())
	w.says(w.awaitStatus("the new disk has room for"), "MiB of data", "raise sizeGib")
	w.CLI("rollout", "resume", "db")
	w.T.Log(w.awaitStatus("halted"))
}

func (w *walk) makeRoom() {
	w.sh("db-1", "rm "+w.ballast())
	w.awaitMove()
}

// awaitMove outlasts a halt, which must end by itself once the copy succeeds.
func (w *walk) awaitMove() {
	w.Eventually("db-1 has moved", bootWithin, func() error {
		if all := w.Machines("db"); len(all) != 1 || all[0].Metadata.Name == w.slots[0].machine || !harness.AllReady(all) {
			return errors.New(w.awaitStatus("db"))
		}
		return nil
	})
	w.settle()
}

// undoMove slows the old machine's network down, so that each agent is restarted while one file is under way.
func (w *walk) undoMove() {
	const size = 16 << 20
	const link = "dev $(ip -o route show default | cut -d' ' -f5) root"
	old := w.slots[0].machine
	sum := w.sh(old, fmt.Sprintf("head -c %d /dev/urandom | tee %s | cksum", size, w.ballast()))
	w.sh(old, "tc qdisc replace "+link+" tbf rate 400kbit burst 16k latency 200ms")
	w.pool, w.plan = w.unmoved.clone(), w.CLI("rollout", "undo", "db", "--yes", "--no-wait")
	w.says(w.plan, "from provider west to provider east", w.copiesAll())
	next, arrived := w.successor(), 0
	for _, machine := range []string{next, old} {
		var before int
		w.Eventually("more of the file arrives", bootWithin, func() (err error) {
			if before, err = w.ballastOn(next); before <= arrived {
				return errors.Join(fmt.Errorf("it has %d bytes", before), err)
			}
			return nil
		})
		w.restartAgent(machine)
		var err error
		if arrived, err = w.ballastOn(next); err != nil || arrived < before || arrived >= size {
			w.T.Errorf("want a copy that is under way and has lost nothing: %v", err)
		}
		w.T.Logf("the agent of %s was restarted between byte %d and byte %d of %d", machine, before, arrived, size)
	}
	w.sh(old, "tc qdisc del "+link)
	w.awaitMove()
	if got := w.sh("db-1", fmt.Sprintf("cksum <%s; rm %[1]s", w.ballast())); got != sum {
		w.T.Errorf("the file has the checksum and size %s, want %s", got, sum)
	}
}

func (w *walk) ballastOn(machine string) (bytes int, err error) {
	out, err := w.TryCLI("exec", machine, "--", "stat", "-c", "%s", w.ballast())
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(out))
}

// restartAgent kills it, and waits until systemd has started another.
func (w *walk) restartAgent(machine string) {
	const show = "systemctl show -P MainPID provisionr-agent"
	pid := w.sh(machine, show)
	_, _ = w.TryCLI("exec", machine, "--", "sh", "-c", "kill -KILL "+pid) // Nobody is left to answer.
	w.Eventually("another agent answers", 3*time.Minute, func() error {
		now, err := w.TryCLI("exec", machine, "--", "sh", "-c", show)
		if strings.TrimSpace(now) == pid {
			return errors.New("it is the same")
		}
		return err
	})
}

//go:build machine

package transfer

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/e2e/support/porttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var (
	benchMiB    = flag.Int64("mib", 200, "the amount of data that BenchmarkMove moves")
	benchRounds = flag.Int("rounds", 5, "how often it measures a change in 1 % of the files")
)

const benchTables = 100

// BenchmarkMove measures the downtime of moving PostgreSQL between two ext4 file systems: the time from a client's last commit on the
// old one to its first on the new one. A move copies the data in a first pass while the database runs, and copies and verifies the rest
// in a final pass after stopping it. The baseline ("by hand") is a stop, a local rsync, a sync and a start, without network or
// encryption.
//
// The servers and the agents' convergence are left out. They would need virtual machines, whose emulation would dominate the result.
// TestPostgresMovesWithItsDisk in e2e/storage prints the time that they add.
func BenchmarkMove(b *testing.B) {
	m := newMoveBench(b)
	rows := int(*benchMiB * mib / benchTables / pageSize)
	for table := range benchTables {
		if table%20 == 0 {
			m.progress("loading table %d of %d", table+1, benchTables)
		}
		m.db.load(table, rows, true)
	}
	m.progress("copying and verifying %d MiB while the database runs", *benchMiB)
	rewriteOneTable := func() {
		check(b, m.attempt(firstPass))
		m.db.load(0, rows, true)
	}
	var byHand, moves []float64
	for range *benchRounds {
		byHand = append(byHand, m.measure("1 % of the files, by hand", rewriteOneTable, m.copyByHand))
		moves = append(moves, m.measure("1 % of the files, in a move", rewriteOneTable, m.finalPass))
	}
	if warning := m.warning.Load(); warning != nil {
		b.Fatal(warning)
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	printDowntimes("some_files", median(byHand), median(moves))

	growAllTables := func() { // This would outdate whatever another first pass verified.
		for table := range benchTables {
			m.db.load(table, max(1, rows/100), false)
		}
	}
	printDowntimes("every_file",
		m.measure("1 % of every file, by hand", growAllTables, m.copyByHand),
		m.measure("1 % of every file, in a move", growAllTables, m.finalPass))
}

func printDowntimes(name string, byHand, move float64) {
	const goal = 1.5
	verdict := "ok"
	if move/byHand > goal {
		verdict = "short"
	}
	fmt.Printf("RESULT move_stop_%s_by_hand %.3f s goal none ok\n", name, byHand)
	fmt.Printf("RESULT move_stop_%s %.3f s goal none ok\n", name, move)
	fmt.Printf("RESULT move_stop_%s_ratio %.3f x goal %g %s\n", name, move/byHand, goal, verdict)
}

// moveBench is a pair with a database, which runs on the old side between measurements.
type moveBench struct {
	*pair
	db    *postgres
	began time.Time
}

func newMoveBench(b *testing.B) *moveBench {
	m := &moveBench{pair: newSerialPair(b), began: time.Now()}
	for dir, side := range map[string]*fakeFilesystems{m.from: &m.old, m.to: &m.new} {
		mountDisk(b, dir, (*benchMiB*11/10+512)*mib, "mkfs.ext4", "-T", "default", "-m", "0", "-E", "lazy_itable_init=0")
		// The host would otherwise cache everything twice.
		run(b, "sh", "-c", `losetup --direct-io=on "$(findmnt -no SOURCE "$0")"`, dir)
		check(b, os.Chmod(filepath.Join(dir, ".."), 0o711), os.Chmod(filepath.Join(dir, "../.."), 0o711))
		side.freeze = func() error { return remount(dir, "ro", unix.ST_RDONLY) }
		side.thaw = func() error { return remount(dir, "rw", 0) }
	}
	m.db = newPostgres(b, m.from)
	return m
}

// remount runs mount(8) as the agent does: only if the mode differs.
func remount(dir, mode string, flag int64) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil || fs.Flags&unix.ST_RDONLY == flag {
		return err
	}
	return exec.Command("mount", "-o", "remount,"+mode, dir).Run()
}

func (m *moveBench) progress(format string, args ...any) {
	fmt.Printf("%4.0f s  %s\n", time.Since(m.began).Seconds(), fmt.Sprintf(format, args...))
}

// measure changes the data, and returns the seconds for which the client cannot commit.
func (m *moveBench) measure(what string, change, lastPass func()) float64 {
	change()
	m.db.sql(nil, "CHECKPOINT")
	run(m.t, "sync", "-f", m.from, m.to)
	const digest = "SELECT count(*), sum(hashtext(md5(v))) FROM t0"
	want := m.db.sql(nil, digest)

	lastCommit := m.db.commit()
	m.db.stop()
	stopped := time.Now()
	lastPass()
	pass := time.Since(stopped)
	m.db.start(m.to)
	downtime := m.db.commit().Sub(lastCommit)

	if got := m.db.sql(nil, digest); got != want {
		m.t.Fatalf("the changed table is %s after the move, want %s", got, want)
	}
	m.progress("%s: stopped for %.3f s, of which the last pass took %.3f s", what, downtime.Seconds(), pass.Seconds())
	m.db.stop()
	check(m.t, m.old.thaw())
	m.db.start(m.from)
	m.db.commit()
	return downtime.Seconds()
}

func (m *moveBench) copyByHand() {
	// Over a network, --no-whole-file is the default.
	run(m.t, "rsync", "-aHAXS", "--inplace", "--delete", "--no-whole-file", "--modify-window=-1", m.from+"/", m.to+"/")
	run(m.t, "sync", "-f", m.to)
}

// finalPass runs both jobs as the agents do, without the tests' relay.
func (m *moveBench) finalPass() {
	ctx, cancel := context.WithCancelCause(m.t.Context())
	var holder sync.WaitGroup
	defer holder.Wait()
	defer cancel(nil)
	m.oldMachine.Order.Final, m.replacement.Order.Final = 1, 1
	m.replacement.Report = func(c *agentv1.CopyProgress) {
		if c.Error != "" {
			cancel(fmt.Errorf("the final pass fails: %s", c.Error))
		}
	}
	port := int(porttest.Reserve(m.t))
	holder.Go(func() {
		cancel(Rsync{Filesystems: &m.old, Root: filepath.Dir(m.from), Port: port}.Run(ctx, m.oldMachine))
	})
	check(m.t, Rsync{Filesystems: &m.new, Root: filepath.Dir(m.to), Port: port}.Run(ctx, m.replacement), context.Cause(ctx))
}

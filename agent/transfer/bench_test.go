//go:build machine

package transfer

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

var (
	benchMiB     = flag.Int64("mib", 200, "the amount of data that BenchmarkMove moves")
	benchRounds  = flag.Int("rounds", 3, "how often it measures")
	benchRestart = flag.Duration("restart", 900*time.Millisecond, "the restart that it adds to both sides; the default is ZooKeeper's")
	benchSpread  = flag.Bool("spread", false, "change 1 % of every file, instead of 1 % of the files")
)

const benchFiles = 1000

// BenchmarkMove times the final pass between two ext4 file systems, beside a last pass of rsync and a sync by hand, and beside the full
// comparison of earlier releases. It runs no servers and no service: only virtual machines have kept disks, and emulation would be all
// that it measured.
func BenchmarkMove(b *testing.B) {
	p, size := newSerialPair(b), *benchMiB*mib/benchFiles
	for dir, side := range map[string]*directories{p.from: &p.old, p.to: &p.new} {
		mountDisk(b, dir, (*benchMiB*5/4+64)*mib, "mkfs.ext4", "-T", "default")
		side.freeze = func() error { return unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, "") }
		side.thaw = func() error { return unix.Mount("", dir, "", unix.MS_REMOUNT, "") }
	}
	overwrite := func(every int, bytes int64) {
		for i := 0; i < benchFiles; i += every {
			f, err := os.OpenFile(filepath.Join(p.from, fmt.Sprint(i)), os.O_WRONLY|os.O_CREATE, 0o600)
			check(b, err)
			_, err = io.CopyN(f, rand.Reader, bytes)
			check(b, err, f.Close())
		}
		run(b, "sync", "-f", p.from, p.to)
	}
	measure := func(lastPass func()) float64 {
		check(b, p.old.thaw(), p.attempt(0))
		if *benchSpread {
			overwrite(1, size/100)
		} else {
			overwrite(100, size)
		}
		began := time.Now()
		lastPass()
		return time.Since(began).Seconds()
	}
	finalPass := func() { check(b, p.attempt(1)) }
	overwrite(1, size)
	var byHand, moves []float64
	for range *benchRounds {
		byHand = append(byHand, measure(func() {
			// Over a network, --no-whole-file is the default.
			run(b, "rsync", "-aHAXS", "--inplace", "--delete", "--no-whole-file", "--modify-window=-1", p.from+"/", p.to+"/")
			run(b, "sync", "-f", p.to)
		}))
		moves = append(moves, measure(finalPass))
	}
	run(b, "diff", "-r", p.from, p.to)
	p.holder.Checksums = nil
	b.Logf("seconds by hand %.2f, in a move %.2f, with the full comparison %.2f", byHand, moves, measure(finalPass))

	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	b.Logf("the ratio is %.2f without the assumed restart of %s", median(moves)/median(byHand), *benchRestart)
	const goal = 1.5
	ratio, verdict := (median(moves)+benchRestart.Seconds())/(median(byHand)+benchRestart.Seconds()), "ok"
	if ratio > goal {
		verdict = "short"
	}
	fmt.Printf("RESULT move_last_pass_and_restart_ratio %.3f x goal %g %s\n", ratio, goal, verdict)
}

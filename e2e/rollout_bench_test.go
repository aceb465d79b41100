//go:build machine && long

package e2e

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

var rollouts = flag.Int("rollouts", 1, "changes of each kind that BenchmarkRollout measures")

// defaultWatch is how long the first machine is watched after its restart, since the ZooKeeper recipe does not set rollout.healthyFor.
const defaultWatch = 10 * time.Second

// BenchmarkRollout measures what `make bench-rollout` says of real machines.
func BenchmarkRollout(b *testing.B) {
	d := startDev(b)
	d.disableBaking() // A baking machine would slow down only the first measurements.
	b.Run("a change that interrupts nothing", func(b *testing.B) {
		pool := func(size, round int) string {
			return strings.NewReplacer("plain", fmt.Sprintf("plain%d", size), "as desired", fmt.Sprintf("round %d", round)).Replace(fmt.Sprintf(plain, size, ""))
		}
		var ratios []float64
		for round := range *rollouts + 1 {
			var took [2]time.Duration
			for i, size := range []int{1, 3} {
				d.pv("apply", "-f", d.manifest(pool(size, round)), "--yes", "--timeout", "15m")
				took[i] = d.rolledOut(fmt.Sprintf("plain%d", size))
			}
			if round > 0 { // The first one made the machines.
				b.Logf("one machine %s, three %s", took[0], took[1])
				ratios = append(ratios, took[1].Seconds()/took[0].Seconds())
			}
		}
		result("change_3_machines_ratio", median(ratios), "x", 2.2)
		d.pv("delete", "pool", "plain1", "--yes", "--wait")
		d.pv("delete", "pool", "plain3", "--yes", "--wait")
	})
	b.Run("a rolling restart", func(b *testing.B) {
		manifest := zookeeper(b)
		d.pv("apply", "-f", d.manifest(manifest), "--yes", "--timeout", "15m")
		e := d.watch(b, "zk", 3)
		e.whole(3)
		var ratios []float64
		for round := range *rollouts {
			begun := time.Now()
			e.byHand(b)
			byHand := time.Since(begun)
			d.waitReady("zk", 3)
			d.pv("apply", "-f", d.manifest(strings.Replace(manifest, "purgeInterval=24", fmt.Sprintf("purgeInterval=%d", 25+round), 1)), "--yes", "--timeout", "15m")
			took := d.rolledOut("zk")
			b.Logf("by hand %s, as a change %s, of which healthyFor asks for %s", byHand, took, defaultWatch)
			ratios = append(ratios, (took-defaultWatch).Seconds()/byHand.Seconds())
		}
		result("rolling_restart_ratio", median(ratios), "x", 1.5)
	})
}

// rolledOut is the time from the commit of a pool's last change until that was proven on all machines.
func (d *dev) rolledOut(pool string) time.Duration {
	d.t.Helper()
	var began, done time.Time
	d.eventually("the last change of "+pool+" is proven", time.Minute, func() error {
		for decode := json.NewDecoder(strings.NewReader(d.pv("events", "--pool", pool, "-o", "json"))); ; {
			var e struct {
				Reason string
				Time   time.Time
			}
			if err := decode.Decode(&e); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return err
			}
			switch e.Reason {
			case "PoolChanged", "PoolCreated":
				began = e.Time
			case "RolloutDone":
				done = e.Time
			}
		}
		if !done.After(began) {
			return fmt.Errorf("changed at %s, proven at %s", began, done)
		}
		return nil
	})
	return done.Sub(began)
}

func median(all []float64) float64 {
	slices.Sort(all)
	return all[len(all)/2]
}

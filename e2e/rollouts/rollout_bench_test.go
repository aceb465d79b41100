//go:build machine

package rollouts

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

var rollouts = flag.Int("rollouts", 1, "changes of each kind that BenchmarkRollout measures")

// defaultHealthyFor is how long the first machine is watched after its restart, since the ZooKeeper recipe does not set rollout.healthyFor.
const defaultHealthyFor = 10 * time.Second

// BenchmarkRollout measures two ratios on real machines, for `make bench-rollout`: the time to change three machines versus one, and
// the time of a rolling restart versus a manual one.
func BenchmarkRollout(b *testing.B) {
	d := harness.StartCluster(b)
	d.DisableBaking() // A baking machine would slow down only the first measurements.
	b.Run("a change that interrupts nothing", func(b *testing.B) {
		pool := func(size, round int) string {
			return strings.NewReplacer("plain", fmt.Sprintf("plain%d", size), "as desired",
				fmt.Sprintf("round %d", round)).Replace(fmt.Sprintf(harness.PlainPoolManifest, size, ""))
		}
		var ratios []float64
		for round := range *rollouts + 1 {
			var took [2]time.Duration
			for i, size := range []int{1, 3} {
				d.CLI("apply", "-f", d.WriteManifest(pool(size, round)), "--yes", "--timeout", "15m")
				took[i] = rolloutDuration(d, fmt.Sprintf("plain%d", size))
			}
			if round > 0 { // Round 0 creates the machines.
				b.Logf("one machine %s, three %s", took[0], took[1])
				ratios = append(ratios, took[1].Seconds()/took[0].Seconds())
			}
		}
		harness.PrintResult("change_3_machines_ratio", harness.Median(ratios), "x", 2.2)
		d.CLI("delete", "pool", "plain1", "--yes", "--wait")
		d.CLI("delete", "pool", "plain3", "--yes", "--wait")
	})
	b.Run("a rolling restart", func(b *testing.B) {
		manifest := harness.ExampleManifest(b, "zookeeper")
		d.CLI("apply", "-f", d.WriteManifest(manifest), "--yes", "--timeout", "15m")
		e := watchEnsemble(b, d, "zk", 3)
		e.awaitAllServing(3)
		var ratios []float64
		for round := range *rollouts {
			begun := time.Now()
			e.measureManualRestart(b)
			byHand := time.Since(begun)
			d.WaitReady("zk", 3)
			d.CLI("apply", "-f", d.WriteManifest(strings.Replace(manifest, "purgeInterval=24", fmt.Sprintf("purgeInterval=%d", 25+round), 1)),
				"--yes", "--timeout", "15m")
			took := rolloutDuration(d, "zk")
			b.Logf("by hand %s, as a change %s, of which healthyFor asks for %s", byHand, took, defaultHealthyFor)
			ratios = append(ratios, (took-defaultHealthyFor).Seconds()/byHand.Seconds())
		}
		harness.PrintResult("rolling_restart_ratio", harness.Median(ratios), "x", 1.5)
	})
}

// rolloutDuration returns the time from the commit of a pool's last change until the change was proven on all machines.
func rolloutDuration(d *harness.Cluster, pool string) time.Duration {
	d.T.Helper()
	var began, done time.Time
	d.Eventually("the last change of "+pool+" is proven", time.Minute, func() error {
		for decode := json.NewDecoder(strings.NewReader(d.CLI("events", "--pool", pool, "-o", "json"))); ; {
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

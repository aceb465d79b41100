//go:build machine

package servers

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

const (
	// appliers is the number of concurrent applies. Each manifest has batchPools pools, a network and a zone.
	appliers   = 4
	batchPools = 6
)

// batchManifest returns a manifest of objects that refer to each other, and the names of its pools. number selects the network's CIDR.
func batchManifest(name string, number int) (manifest string, pools []string) {
	var b strings.Builder
	fmt.Fprintf(&b, `
apiVersion: provisionr/v1
kind: Zone
metadata: {name: %[1]s}
spec: {domain: %[1]s.example}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: %[1]s}
spec: {cidr: 10.%[2]d.%[3]d.0/24, provider: nobody}
`, name, 64+number>>8, number&0xff)
	for i := range batchPools {
		pool := fmt.Sprintf("%s-p%d", name, i)
		pools = append(pools, pool)
		fmt.Fprintf(&b, `---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: %s}
spec: {size: 0, zone: %s, network: %s, provider: nobody, os: {distribution: debian, release: "12"}}
`, pool, name, name)
	}
	return b.String(), pools
}

// TestCrash repeatedly kills the server during concurrent applies. Each apply must be atomic, with all or none of its objects stored,
// and all of them must be stored if the command succeeded.
func TestCrash(t *testing.T) {
	t.Parallel()
	d := harness.StartServers(t, "", 1)
	d.CLI("apply", "--yes", "-f", d.WriteFile("provider.yaml", `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: nobody}
spec: {static: {}}
`))
	type attempt struct {
		name         string
		pools        []string
		acknowledged bool
	}
	var all []*attempt
	rounds := 10
	if testing.Short() {
		rounds = 4
	}
	for round := range rounds {
		done := make(chan *attempt)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for a := range appliers {
			running.Go(func() {
				for i := 0; ; i++ {
					name := fmt.Sprintf("r%da%di%d", round, a, i)
					manifest, pools := batchManifest(name, (round*appliers+a)<<6|i&63)
					path := d.WriteFile(name+".yaml", manifest)
					// The context kills the command, which would otherwise wait for the server to return and retry.
					cmd := exec.CommandContext(ctx, harness.Binary("provisionr"), "apply", "--yes", "--no-wait", "-f", path)
					cmd.Env = d.Env()
					err := cmd.Run()
					done <- &attempt{name: name, pools: pools, acknowledged: err == nil}
					if ctx.Err() != nil {
						return
					}
				}
			})
		}
		// Let a random number of applies finish, so that the kill hits the others at arbitrary points.
		for range 1 + rand.IntN(2*appliers) {
			all = append(all, <-done)
		}
		d.Kill()
		stop()
		go func() { running.Wait(); close(done) }()
		for a := range done {
			all = append(all, a)
		}
		d.Start()
		pools := d.CLI("get", "pools", "-o", "name")
		zones := d.CLI("get", "zones", "-o", "name")
		networks := d.CLI("get", "networks", "-o", "name")
		for _, a := range all {
			n := strings.Count(zones+"\n", a.name+"\n") + strings.Count(networks+"\n", a.name+"\n")
			for _, pool := range a.pools {
				n += strings.Count(pools+"\n", pool+"\n")
			}
			whole := len(a.pools) + 2
			failedCleanly := n == 0 && !a.acknowledged
			if n != whole && !failedCleanly {
				t.Errorf("round %d: %s has %d of %d objects (acknowledged: %v)", round, a.name, n, whole, a.acknowledged)
			}
		}
	}
	acknowledged := 0
	for _, a := range all {
		if a.acknowledged {
			acknowledged++
		}
	}
	if acknowledged == 0 || acknowledged == len(all) {
		t.Errorf("%d of %d applies succeeded, want some successes and some interrupted applies", acknowledged, len(all))
	}
	t.Logf("%d of %d applies succeeded", acknowledged, len(all))
}

package api

import (
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// BenchmarkConsole fetches pages over TLS from the real API. It reports the median CPU time of the whole process, client and garbage
// collection included, because that changes little with the host's load. A machine is written before each fetch, so nothing is cached.
func BenchmarkConsole(b *testing.B) {
	pages := []struct{ name, path string }{
		{"overview", "/"}, {"pools", "/pools"}, {"machines", "/machines"},
		{"machines-selected", "/machines?labels=env=prod&fields=status.phase=ready&q=big&sort=-address"},
		{"pool", "/pools/big"}, {"proofs", "/pools/big/proofs"}, {"rollout", "/pools/big/rollout"}, {"machine", "/machines/big-7"},
		{"names", "/names"}, {"search", "/search?q=g-1"}, {"providers", "/providers"}, {"secrets", "/secrets"}, {"events", "/events"},
	}
	for _, scale := range []struct {
		machines uint32
		goal     time.Duration
	}{{1000, 50 * time.Millisecond}, {10000, 500 * time.Millisecond}} {
		b.Run(fmt.Sprint(scale.machines), func(b *testing.B) {
			c, browser := newConsole(b)
			c.addBigPool(scale.machines)
			for _, page := range pages {
				var times []time.Duration
				var size int
				b.Run(page.name, func(b *testing.B) {
					for b.Loop() {
						c.touchMachine("big-1")
						before := cpuTime(b)
						status, body := c.request(browser, "GET", page.path, "")
						if status != http.StatusOK {
							b.Fatalf("status %d: %s", status, body)
						}
						times, size = append(times, cpuTime(b)-before), len(body)
					}
				})
				if slices.Sort(times); len(times) > 0 {
					name := fmt.Sprintf("console-%d-%s", scale.machines, page.name)
					printResult(name+"-cpu", times[len(times)/2].Seconds()*1000, "ms", scale.goal.Seconds()*1000)
					printResult(name+"-size", float64(size)/1024, "KiB", 256)
				}
			}
		})
	}
}

// printResult prints a measurement, and whether it meets its goal ("ok") or falls short of it ("short").
func printResult(name string, value float64, unit string, goal float64) {
	verdict := "ok"
	if value > goal {
		verdict = "short"
	}
	fmt.Printf("RESULT %s %.1f %s goal %g %s\n", name, value, unit, goal, verdict)
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// addBigPool creates the pool "big" and begins a rollout. Each machine has a proof (the result of a check) for every built-in
// assumption, and one machine in a hundred has a failed proof.
func (c *cluster) addBigPool(size uint32) {
	c.commit(c.objectWith("Network", "wide", "provider: local, cidr: 10.64.0.0/16, managed: true"))
	c.must(c.setSecret("key", "first"))
	big := withFiles(pool("big", size), &provisionrv1.File{Path: "/etc/key", Secret: "key"})
	big.GetPool().Metadata.Labels, big.GetPool().Spec.Network = map[string]string{"env": "prod"}, "wide"
	c.commit(big)
	var ids []string
	for i := range size {
		ids = append(ids, c.addRunningMachine("big", i+1))
		c.setPhase(ids[i], provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_READY)
	}
	before, tx, now := c.store.Read(), c.store.Begin(), timestamppb.Now()
	for i, id := range ids {
		m := proto.CloneOf(before.Machine(id))
		m.Status.ProvenGeneration, m.Status.Agent = 1, &provisionrv1.AgentStatus{Converged: true, PoolGeneration: 1, Reported: now}
		for j, assumption := range spec.Assumptions() {
			proof := &provisionrv1.Proof{Machine: id, Observer: id, Assumption: assumption, State: provisionrv1.ProofState_PROOF_STATE_PROVEN, At: now}
			if j < 3 {
				byPeer := proto.CloneOf(proof)
				byPeer.Observer = ids[(i+1)%len(ids)]
				tx.Put(byPeer)
			}
			if j == 0 && i%100 == 6 {
				proof.State, proof.Expected, proof.Found = provisionrv1.ProofState_PROOF_STATE_FAILED, "one thing", "another"
				m.Status.Phase = provisionrv1.Phase_PHASE_DEGRADED
			}
			tx.Put(proof)
		}
		tx.Put(m)
	}
	proven := proto.CloneOf(before.Revision("big", 1))
	proven.Proven = true
	tx.Put(proven)
	c.must(tx.Commit())
	c.store.Publish()
	c.must(c.setSecret("key", "second")) // Changing the secret begins the rollout.
}

// touchMachine writes a machine again, as a report of its agent would.
func (c *cluster) touchMachine(slot string) {
	m, tx := proto.CloneOf(c.store.Read().MachineNamed(slot)), c.store.Begin()
	tx.Put(m)
	c.must(tx.Commit())
	c.store.Publish()
}

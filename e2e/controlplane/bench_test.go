//go:build machine

package controlplane

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// These benchmarks time themselves and print RESULT lines. Run them with -benchtime 1x.
var (
	rounds = flag.Int("rounds", 5, "rounds of each throughput measurement")
	kills  = flag.Int("kills", 10, "number of times that the leader is killed")
)

const roundTime = 2 * time.Second

var value = []byte(strings.Repeat("v", 256))

// system is a replicated store under measurement.
type system interface {
	// leader waits until all members are healthy.
	leader() *node
	put(ctx context.Context, conn *grpc.ClientConn, key string) error
}

// put sets a secret, which is the API's closest equivalent of a key-value write. Each value differs, or it would not be stored.
func (c *cluster) put(ctx context.Context, conn *grpc.ClientConn, key string) error {
	fresh := fmt.Appendf(nil, "%0*d", len(value), time.Now().UnixNano())
	_, err := provisionrv1.NewSecretServiceClient(conn).PutSecret(ctx, &provisionrv1.PutSecretRequest{Name: key, Value: fresh})
	return err
}

func median(samples []float64) float64 { return slices.Sorted(slices.Values(samples))[len(samples)/2] }

func millisecondsSince(t time.Time) float64 { return time.Since(t).Seconds() * 1000 }

// writeDuring runs writers, each with its own key and one write in flight, until an action returns. A failed write fails the
// benchmark. It returns the writes per second and the latencies in milliseconds.
func writeDuring(b *testing.B, s system, n *node, writers int, action func()) (rate float64, latencies []float64) {
	running, stop := context.WithCancel(b.Context())
	defer stop()
	var group sync.WaitGroup
	each, begin := make([][]float64, writers), time.Now()
	for w := range writers {
		group.Go(func() {
			for key := fmt.Sprint("key-", w); running.Err() == nil || each[w] == nil; {
				called := time.Now()
				if err := s.put(b.Context(), n.conn, key); err != nil {
					b.Error(err)
					return
				}
				each[w] = append(each[w], millisecondsSince(called))
			}
		})
	}
	action()
	stop()
	group.Wait()
	latencies = slices.Concat(each...)
	return float64(len(latencies)) / time.Since(begin).Seconds(), latencies
}

// BenchmarkWrites compares the write throughput of three Provisionr servers with that of three etcd members. The goal is a ratio of at
// least 1.
func BenchmarkWrites(b *testing.B) {
	c, e := newCluster(b, currentRelease, newNodes(b, 3)), newEtcd(b)
	// Warm up both systems, because Provisionr's Raft storage starts using its journal only after about a thousand log entries.
	for _, s := range []system{c, e} {
		conn := s.leader().conn
		for i := range 1500 {
			check(b, s.put(b.Context(), conn, fmt.Sprint("key-", i%64)))
		}
	}
	for _, writers := range []int{1, 64} {
		// The systems alternate, so that other load on the host affects both alike.
		rates := map[system][]float64{}
		for range *rounds {
			for _, s := range []system{c, e} {
				rate, _ := writeDuring(b, s, s.leader(), writers, func() { <-time.After(roundTime) })
				rates[s] = append(rates[s], rate)
			}
		}
		name, ours, theirs := fmt.Sprint(writers, "_writers"), median(rates[c]), median(rates[e])
		fmt.Printf("%s: %.0f writes/s, etcd %.0f\n", name, ours, theirs)
		printResult(name, ours/theirs, "x_etcd", 1, ours >= theirs)
	}
	for _, n := range c.nodes {
		// Check that every write was audited. Writes beyond the caller's audit quota are cheaper and would skew the result. Use fewer
		// rounds if this fails.
		shell(b, "! grep -rqs audit-quota-exceeded %s", n.data("audit"))
	}
}

// failover returns the milliseconds from kill -9 of the leader to the next acknowledged write. A new write starts every 25 ms,
// so that a request that hangs at the dead leader does not count.
func (c *cluster) failover(b *testing.B) float64 {
	leader := c.leader()
	ctx, acknowledged := context.WithTimeout(b.Context(), waitTimeout)
	defer acknowledged()
	killed := time.Now()
	leader.stop(syscall.SIGKILL)
	defer c.start(leader)
	for i := 0; ; i++ {
		go func() {
			if c.put(ctx, nextNode(c.nodes, leader).conn, fmt.Sprint("key-", i)) == nil {
				acknowledged()
			}
		}()
		select {
		case <-ctx.Done():
			return millisecondsSince(killed)
		case <-time.After(25 * time.Millisecond):
		}
	}
}

func BenchmarkFailover(b *testing.B) {
	c := newCluster(b, currentRelease, newNodes(b, 3))
	var times []float64
	for range *kills {
		times = append(times, c.failover(b))
	}
	fmt.Printf("slowest failover: %.0f ms\n", slices.Max(times))
	atMost("failover_median", median(times), 500)
}

func atMost(name string, milliseconds, goal float64) {
	printResult(name, milliseconds, "ms", goal, milliseconds <= goal)
}

// BenchmarkMillionRecords uses one server with 100 zones of 10,000 DNS records.
func BenchmarkMillionRecords(b *testing.B) {
	c := newCluster(b, currentRelease, newNodes(b, 1))
	n := c.nodes[0]
	records := make([]*provisionrv1.StaticRecord, 10_000)
	for i := range records {
		records[i] = &provisionrv1.StaticRecord{Name: fmt.Sprint("r", i), Addresses: []string{fmt.Sprintf("10.1.%d.%d", i/256, i%256)}}
	}
	for z := range 100 {
		_, err := provisionrv1.NewManifestServiceClient(n.conn).Apply(b.Context(), &provisionrv1.ApplyRequest{Objects: zone(fmt.Sprint("z", z), records...)})
		check(b, err)
	}
	_, latencies := writeDuring(b, c, n, 1, func() { c.cli(n, "cluster snapshot save "+c.dir+"/snapshot") })
	atMost("million_records_slowest_write_during_snapshot", slices.Max(latencies), 100)
	n.stop(syscall.SIGKILL)
	begin := time.Now()
	c.start(n)
	c.awaitReady(n)
	seconds := time.Since(begin).Seconds()
	printResult("million_records_restart", seconds, "s", 10, seconds <= 10)
}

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

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// These benchmarks time themselves and print RESULT lines. Run them with -benchtime 1x.
var (
	rounds = flag.Int("rounds", 3, "rounds of each throughput measurement")
	kills  = flag.Int("kills", 20, "number of times that the leader is stopped")
)

const (
	roundTime = 2 * time.Second
	// writersPerConn is below the limit on HTTP/2 streams.
	writersPerConn = 128
)

var value = []byte(strings.Repeat("v", 256))

// system is a replicated store under measurement.
type system interface {
	writable
	// leader waits until all members are healthy.
	leader() *node
	follower(leader *node) *node
	start(n *node, flags ...string)
}

// writable is what accepts the benchmark's writes.
type writable interface {
	dial(n *node) *grpc.ClientConn
	put(ctx context.Context, conn *grpc.ClientConn, key string) error
}

func (c *cluster) follower(leader *node) *node { return after(c.nodes, leader) }

// put sets a secret, which is the API's closest equivalent of a key-value write. Each value differs, or it would not be stored.
func (c *cluster) put(ctx context.Context, conn *grpc.ClientConn, key string) error {
	fresh := fmt.Appendf(nil, "%0*d", len(value), time.Now().UnixNano())
	_, err := provisionrv1.NewSecretServiceClient(conn).PutSecret(ctx, &provisionrv1.PutSecretRequest{Name: key, Value: fresh})
	return err
}

func quantile(samples []float64, q float64) float64 {
	return slices.Sorted(slices.Values(samples))[min(len(samples)-1, int(q*float64(len(samples))))]
}

func millisecondsSince(t time.Time) float64 { return time.Since(t).Seconds() * 1000 }

// writeDuring runs writers, each with its own key and one write in flight, until an action returns. A failed write fails the
// benchmark. It returns the writes per second and the latencies in milliseconds.
func writeDuring(b *testing.B, s writable, n *node, writers int, action func()) (rate float64, latencies []float64) {
	var conns []*grpc.ClientConn
	for len(conns)*writersPerConn < writers {
		conn := s.dial(n)
		defer conn.Close()
		check(b, s.put(b.Context(), conn, "key-0"))
		conns = append(conns, conn)
	}
	running, stop := context.WithCancel(b.Context())
	defer stop()
	var group sync.WaitGroup
	each, begin := make([][]float64, writers), time.Now()
	for w := range writers {
		group.Go(func() {
			for key := fmt.Sprint("key-", w); running.Err() == nil || each[w] == nil; {
				called := time.Now()
				if err := s.put(b.Context(), conns[w/writersPerConn], key); err != nil {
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

// throughput collects the rounds of one measurement.
type throughput struct{ rates, p99s, costs []float64 }

// cpuTime returns the CPU time that all members of a system have used.
func cpuTime(b *testing.B, s system, n *node) (total time.Duration) {
	for range 3 {
		var used unix.Timespec
		check(b, unix.ClockGettime(int32(^n.process.Pid<<3|2), &used)) // The clock that clock_getcpuclockid(3) returns.
		total, n = total+time.Duration(used.Nano()), s.follower(n)
	}
	return total
}

func (t *throughput) measure(b *testing.B, s system, n *node, writers int) {
	before := cpuTime(b, s, n)
	rate, latencies := writeDuring(b, s, n, writers, func() { <-time.After(roundTime) })
	t.costs = append(t.costs, float64((cpuTime(b, s, n)-before).Microseconds())/float64(len(latencies)))
	t.rates, t.p99s = append(t.rates, rate), append(t.p99s, quantile(latencies, 0.99))
}

func (t *throughput) rate() float64 { return quantile(t.rates, 0.5) }
func (t *throughput) p99() float64  { return quantile(t.p99s, 0.5) }

func BenchmarkWrites(b *testing.B) {
	b.Run("1", func(b *testing.B) { compareWrites(b, 1, 1.3) })
	b.Run("64", func(b *testing.B) { compareWrites(b, 64, 3) })
	b.Run("1000", func(b *testing.B) { compareWrites(b, 1000, 5) }) // A cluster holds at most 1,000 secrets.
}

// compareWrites alternates between the systems, so that other load on the host affects both alike.
func compareWrites(b *testing.B, writers int, goal float64) {
	c, e, null := newCluster(b, currentRelease, newNodes(b, 3)), newEtcd(b), newNullServer(b)
	// A cluster starts using its journal after about a thousand log entries.
	for _, s := range []system{c, e} {
		conn := s.leader().conn
		for i := range 1500 {
			check(b, s.put(b.Context(), conn, fmt.Sprint("key-", i%1000)))
		}
	}
	before := c.elections()
	var ours, forwarded, theirs, plain, limit throughput
	for range *rounds {
		ours.measure(b, c, c.leader(), writers)
		theirs.measure(b, e, e.leader(), writers)
		forwarded.measure(b, c, c.follower(c.leader()), writers)
		rate, _ := writeDuring(b, null, nil, writers, func() { <-time.After(roundTime / 4) })
		limit.rates = append(limit.rates, rate)
	}
	c.admin.NextProtos = nil
	plain.measure(b, c, c.leader(), writers)
	for _, n := range c.nodes {
		// Writes beyond the caller's audit quota would be cheaper. Use fewer rounds if this fails.
		shell(b, "! grep -rqs audit-quota-exceeded %s", n.data("audit"))
	}
	name := fmt.Sprint(writers, "_writers")
	fmt.Printf("%s: %.0f writes/s, through a follower %.0f, without direct gRPC %.0f; etcd %.0f; a server that does nothing %.0f\n",
		name, ours.rate(), forwarded.rate(), plain.rate(), theirs.rate(), limit.rate())
	fmt.Printf("%s: %.0f µs of CPU per write on all members, etcd %.0f\n", name, quantile(ours.costs, 0.5), quantile(theirs.costs, 0.5))
	result(name, ours.rate()/theirs.rate(), "x_etcd", goal, ours.rate() >= goal*theirs.rate())
	result(name+"_p99", ours.p99(), "ms", theirs.p99(), ours.p99() <= theirs.p99())
	result(name+"_follower", forwarded.rate()/ours.rate(), "x_leader", 0.8, forwarded.rate() >= 0.8*ours.rate())
	elections := c.elections() - before
	result(name+"_elections", float64(elections), "elections", 0, elections == 0)
}

// elections counts how often a server has become the leader.
func (c *cluster) elections() (count int) {
	for _, n := range c.nodes {
		count += strings.Count(shell(c.t, "grep -v msg=call %s", n.log), `msg="this member leads"`)
	}
	return count
}

// failover returns the milliseconds from kill -9 of the leader to the next acknowledged write. A new write starts every 25 ms,
// so that a request that hangs at the dead leader does not count against a system.
func failover(b *testing.B, s system) float64 {
	leader := s.leader()
	ctx, acknowledged := context.WithTimeout(b.Context(), patience)
	defer acknowledged()
	killed := time.Now()
	leader.stop(syscall.SIGKILL)
	defer s.start(leader)
	for i := 0; ; i++ {
		go func() {
			if s.put(ctx, s.follower(leader).conn, fmt.Sprint("key-", i)) == nil {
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
	c, e := newCluster(b, currentRelease, newNodes(b, 3)), newEtcd(b)
	var ours, theirs, pauses []float64
	for range *kills {
		ours = append(ours, failover(b, c))
		leader := c.leader()
		_, latencies := writeDuring(b, c, c.follower(leader), 1, func() { leader.stop(syscall.SIGTERM) })
		pauses = append(pauses, slices.Max(latencies))
		c.start(leader)
		c.leader()
		theirs = append(theirs, failover(b, e))
	}
	fmt.Printf("failover of etcd: median %.0f ms, p99 %.0f ms\n", quantile(theirs, 0.5), quantile(theirs, 0.99))
	atMost("failover_median", quantile(ours, 0.5), min(500, quantile(theirs, 0.5)))
	atMost("failover_p99", quantile(ours, 0.99), min(1000, quantile(theirs, 0.99)))
	atMost("graceful_stop_pause_median", quantile(pauses, 0.5), 100)
	atMost("graceful_stop_pause_max", slices.Max(pauses), 100)
}

func atMost(name string, milliseconds, goal float64) {
	result(name, milliseconds, "ms", goal, milliseconds <= goal)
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
	result("million_records_restart", seconds, "s", 10, seconds <= 10)
}

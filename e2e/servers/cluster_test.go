//go:build machine

package servers

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	staleRead  = provisionrv1.Consistency_CONSISTENCY_STALE
	leaderRead = provisionrv1.Consistency_CONSISTENCY_LEADER
	// Each server gets writersEach concurrent writers, and each writer creates one object every writeEvery.
	writersEach = 2
	writeEvery  = 10 * time.Millisecond
)

// TestCluster checks that three servers accept writes through any of them, lose no acknowledged write when one is killed, and can
// restore a snapshot.
//
//test:run quick alone
func TestCluster(t *testing.T) {
	t.Parallel()
	d := harness.StartServers(t, "", 3)
	c := d.ConnectToServers()
	c.WaitForVoters()
	t.Run("kills lose nothing", func(t *testing.T) { killEachServer(t, c) })
	t.Run("followers take writes", func(t *testing.T) { writeThroughFollowers(t, c) })
	t.Run("snapshot and restore", func(t *testing.T) { checkRestore(t, c) })
}

// applyThrough writes objects through the nth server. If that server is down, the call waits for it to return.
func applyThrough(ctx context.Context, c *harness.Servers, n int, objects ...*provisionrv1.Object) error {
	ctx, cancel := context.WithTimeout(ctx, harness.CallTimeout)
	defer cancel()
	_, err := provisionrv1.NewManifestServiceClient(c.Conns[n-1]).Apply(ctx, &provisionrv1.ApplyRequest{Objects: objects}, grpc.WaitForReady(true))
	return err
}

// listNetworks returns the names of all networks, as read from the nth server.
func listNetworks(c *harness.Servers, n int, consistency provisionrv1.Consistency) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(c.T.Context(), harness.CallTimeout)
	defer cancel()
	resp, err := provisionrv1.NewInfraServiceClient(c.Conns[n-1]).ListNetworks(ctx,
		&provisionrv1.ListInfraRequest{Consistency: consistency}, grpc.WaitForReady(true))
	names := map[string]bool{}
	for _, network := range resp.GetNetworks() {
		names[network.GetMetadata().GetName()] = true
	}
	return names, err
}

// history records the results of concurrent writes.
type history struct {
	mu           sync.Mutex
	acknowledged map[string]bool // the names of the objects that were written
	through      [3]int          // the number of acknowledged writes for each server
	unexpected   error           // errors other than unavailability and timeouts
}

func (h *history) count(n int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.through[n-1]
}

// write writes distinct objects through the nth server until ctx ends. A write whose outcome is not known is not repeated.
func (h *history) write(ctx context.Context, c *harness.Servers, n, writer int) {
	tick := time.NewTicker(writeEvery)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprintf("w%d-%d", writer, i)
		err := errs.FromRPC(applyThrough(ctx, c, n, harness.NetworkObject(name, writer<<16|i)))
		h.mu.Lock()
		switch {
		case err == nil:
			h.acknowledged[name] = true
			h.through[n-1]++
		case ctx.Err() != nil, errs.Is(err, errs.Unavailable), errs.Is(err, errs.Timeout):
		default:
			h.unexpected = errors.Join(h.unexpected, fmt.Errorf("%s through server %d: %w", name, n, err))
		}
		h.mu.Unlock()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// killEachServer kills the leader and then each other server, while clients write through all three. Afterwards every server must have
// every acknowledged write.
func killEachServer(t *testing.T, c *harness.Servers) {
	h := &history{acknowledged: map[string]bool{}}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for w := range 3 * writersEach {
		writers.Go(func() { h.write(ctx, c, w%3+1, w) })
	}
	first := c.Leader()
	for _, victim := range []int{first, first%3 + 1, (first+1)%3 + 1} {
		before := [3]int{h.count(1), h.count(2), h.count(3)}
		ahead, err := c.ClusterInfo(c.Leader(), leaderRead)
		if err != nil {
			t.Fatal(err)
		}
		c.KillServer(victim)
		c.Eventually(fmt.Sprintf("server %d has caught up", victim), 20*time.Second, func() error {
			behind, err := c.ClusterInfo(victim, staleRead)
			if err == nil && behind.GetVersion().GetIndex() < ahead.GetVersion().GetIndex() {
				err = fmt.Errorf("it is at %d of %d", behind.GetVersion().GetIndex(), ahead.GetVersion().GetIndex())
			}
			return err
		})
		for n := 1; n <= 3; n++ {
			c.Eventually(fmt.Sprintf("writes through server %d go on after the death of %d", n, victim), 20*time.Second, func() error {
				if now := h.count(n); now < before[n-1]+20 {
					return fmt.Errorf("%d before, %d now", before[n-1], now)
				}
				return nil
			})
		}
		c.WaitForVoters()
	}
	stop()
	writers.Wait()
	if h.unexpected != nil {
		t.Errorf("writers got errors other than unavailable or timeout: %v", h.unexpected)
	}
	end, err := c.ClusterInfo(c.Leader(), leaderRead)
	if err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= 3; n++ {
		c.Eventually(fmt.Sprintf("server %d has applied the whole log", n), 10*time.Second, func() error {
			if now, err := c.ClusterInfo(n, staleRead); err != nil || now.GetVersion().GetIndex() < end.GetVersion().GetIndex() {
				return errors.Join(err, fmt.Errorf("it is at %d of %d", now.GetVersion().GetIndex(), end.GetVersion().GetIndex()))
			}
			return nil
		})
		names, err := listNetworks(c, n, staleRead)
		if err != nil {
			t.Fatal(err)
		}
		lost := 0
		for name := range h.acknowledged {
			if !names[name] {
				lost++
			}
		}
		if lost > 0 {
			t.Errorf("server %d lacks %d of %d acknowledged writes", n, lost, len(h.acknowledged))
		}
	}
	t.Logf("%d writes acknowledged, %v through each server", len(h.acknowledged), h.through)
}

// writeThroughFollowers writes through each server, and checks that the write is visible at once on that server and through another.
func writeThroughFollowers(t *testing.T, c *harness.Servers) {
	leading := c.Leader()
	for n := 1; n <= 3; n++ {
		name := fmt.Sprintf("through-%d", n)
		if err := applyThrough(t.Context(), c, n, harness.NetworkObject(name, 1<<20-n)); err != nil {
			t.Fatalf("a write through server %d, while %d leads: %v", n, leading, err)
		}
		if names, err := listNetworks(c, n, staleRead); err != nil || !names[name] {
			t.Errorf("server %d does not have what was written through it (%v)", n, err)
		}
		if names, err := listNetworks(c, n%3+1, leaderRead); err != nil || !names[name] {
			t.Errorf("server %d does not have what was written through server %d (%v)", n%3+1, n, err)
		}
	}
}

// checkRestore saves a snapshot, changes the state, and restores the snapshot through a follower. The objects must return to their
// saved values, while the Raft index, the DNS serial and the incarnation (a counter of restores) keep increasing.
func checkRestore(t *testing.T, c *harness.Servers) {
	need.Program(t, "dig")
	follower := c.Leader()%3 + 1
	serverFlag, file := "--server="+c.APIAddress(follower), filepath.Join(c.Dir, "saved")
	applyZone := func(address string) {
		c.CLI("apply", "--yes", "-f", c.WriteManifest(`
apiVersion: provisionr/v1
kind: Zone
metadata: {name: kept}
spec:
  domain: kept.example
  records: [{name: host, addresses: ["`+address+`"]}]
`))
	}
	applyZone("192.0.2.1")
	c.CLI("cluster", "snapshot", "save", file, serverFlag)
	saved, err := c.ClusterInfo(follower, leaderRead)
	if err != nil {
		t.Fatal(err)
	}
	// Each change raises the zone's serial further above the one in the snapshot.
	for i := range 5 {
		applyZone(fmt.Sprintf("192.0.2.%d", 2+i))
	}
	if err := applyThrough(t.Context(), c, follower, harness.NetworkObject("later", 1<<20-9)); err != nil {
		t.Fatal(err)
	}
	changed, err := c.ClusterInfo(follower, leaderRead)
	if err != nil {
		t.Fatal(err)
	}
	serials := make([]uint32, 3)
	for n := range serials {
		c.Eventually("the change is in DNS", 10*time.Second, func() error { return checkDNSAnswer(c, n+1, "192.0.2.6", &serials[n]) })
	}

	c.CLI("cluster", "snapshot", "restore", file, "--yes", serverFlag)
	for n := 1; n <= 3; n++ {
		c.Eventually(fmt.Sprintf("server %d is in the new incarnation", n), 10*time.Second, func() error {
			now, err := c.ClusterInfo(n, staleRead)
			if err != nil {
				return err
			}
			if got, want := now.GetCluster().GetIncarnation(), saved.GetCluster().GetIncarnation()+1; got != want {
				return fmt.Errorf("it is in incarnation %d, want %d", got, want)
			}
			if now.GetVersion().GetIndex() <= changed.GetVersion().GetIndex() {
				return fmt.Errorf("the log index went back from %d to %d", changed.GetVersion().GetIndex(), now.GetVersion().GetIndex())
			}
			return nil
		})
		names, err := listNetworks(c, n, staleRead)
		if err != nil || names["later"] || !names["through-1"] {
			t.Errorf("server %d: has later = %v, want false; has through-1 = %v, want true (%v)", n, names["later"], names["through-1"], err)
		}
		var serial uint32
		c.Eventually("the old record is in DNS", 10*time.Second, func() error { return checkDNSAnswer(c, n, "192.0.2.1", &serial) })
		// Compare with serial number arithmetic (RFC 1982, section 3.2).
		if int32(serial-serials[n-1]) <= 0 {
			t.Errorf("server %d: the serial went from %d to %d, want an increase", n, serials[n-1], serial)
		}
	}
	c.WaitForVoters()
	// The restored state must survive the leader's death, and the remaining servers must accept a write.
	victim := c.Leader()
	c.KillServer(victim)
	if err := applyThrough(t.Context(), c, victim%3+1, harness.NetworkObject("after", 1<<20-10)); err != nil {
		t.Fatal(err)
	}
	names, err := listNetworks(c, victim, leaderRead)
	if err != nil || names["later"] || !names["through-1"] || !names["after"] {
		t.Errorf("server %d came back with later %v, through-1 %v, after %v; want false, true, true (%v)",
			victim, names["later"], names["through-1"], names["after"], err)
	}
}

// checkDNSAnswer asks the nth server for host.kept.example and, if the address is the wanted one, stores the zone's serial.
func checkDNSAnswer(c *harness.Servers, n int, address string, serial *uint32) error {
	dig := []string{"+short", "+tries=1", "+time=2", "-p", strconv.Itoa(c.DNSPort(n)), "@127.0.0.1"}
	if got := harness.RunOnHost(c.T, "dig", append(dig, "host.kept.example", "A")...); got != address {
		return fmt.Errorf("server %d answers %q, want %q", n, got, address)
	}
	fields := strings.Fields(harness.RunOnHost(c.T, "dig", append(dig, "kept.example", "SOA")...))
	if len(fields) != 7 {
		return fmt.Errorf("server %d answers no SOA: %q", n, fields)
	}
	value, err := strconv.ParseUint(fields[2], 10, 32)
	*serial = uint32(value)
	return err
}

//go:build machine

package storage

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

const (
	// rowInterval keeps a writer from using up a processor. It is far shorter than any step of a hand-over.
	rowInterval = 50 * time.Millisecond
	// rowTimeout is how long the client waits for a connection or an answer.
	rowTimeout = 10 * time.Second
)

// rowsClient writes numbered rows to the pool of [ledgerManifest] until its test ends. It knows only the pool's name, and is told of no
// change.
type rowsClient struct {
	dialer  net.Dialer
	address string

	mu sync.Mutex
	// attempts is also the number of the latest row. A row that is not acknowledged is not sent again.
	attempts     int
	acknowledged []int
}

// startRowsClient starts two writers. One keeps its connection for as long as that works, so it stays with a machine that has left the
// names. The other looks the name up for every row, so it is the first to reach a new machine.
func startRowsClient(d *harness.Cluster) *rowsClient {
	settings := d.Settings()
	c := &rowsClient{address: "ledger." + settings["DOMAIN"] + ".:5000"}
	dialDNS := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(settings["DNS_ADDRESS"], settings["DNS_PORT"]))
	}
	c.dialer = net.Dialer{Timeout: rowTimeout, Resolver: &net.Resolver{PreferGo: true, Dial: dialDNS}}
	var writers sync.WaitGroup
	writers.Go(func() { c.write(d.T.Context(), true) })
	writers.Go(func() { c.write(d.T.Context(), false) })
	d.T.Cleanup(writers.Wait)
	return c
}

func (c *rowsClient) write(ctx context.Context, keepsConnection bool) {
	var conn net.Conn
	for next := time.Tick(rowInterval); ctx.Err() == nil; <-next {
		c.mu.Lock()
		c.attempts++
		row := c.attempts
		c.mu.Unlock()
		if conn == nil {
			if conn, _ = c.dialer.DialContext(ctx, "tcp4", c.address); conn == nil {
				continue
			}
		}
		acknowledged := sendRow(conn, row)
		if acknowledged {
			c.mu.Lock()
			c.acknowledged = append(c.acknowledged, row)
			c.mu.Unlock()
		}
		if !acknowledged || !keepsConnection {
			conn.Close()
			conn = nil
		}
	}
	if conn != nil {
		conn.Close()
	}
}

// sendRow reports whether the service has acknowledged a row.
func sendRow(conn net.Conn, row int) bool {
	_ = conn.SetDeadline(time.Now().Add(rowTimeout))
	_, _ = fmt.Fprintln(conn, row) // After an error, no answer comes.
	answer, _ := bufio.NewReader(conn).ReadString('\n')
	return answer == fmt.Sprintln(row)
}

func (c *rowsClient) progress() (attempts int, acknowledged []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.attempts, slices.Clone(c.acknowledged)
}

// awaitAttempts waits until the client has tried to write some more rows, with or without success.
func (c *rowsClient) awaitAttempts(d *harness.Cluster) {
	d.T.Helper()
	before, _ := c.progress()
	d.Eventually("the client has tried further rows", 3*time.Minute, func() error {
		if now, _ := c.progress(); now < before+20 {
			return fmt.Errorf("it has tried %d", now-before)
		}
		return nil
	})
}

// expectAllRows waits until the pool takes rows again. It then ends the test unless the pool has every row that was ever acknowledged.
func (c *rowsClient) expectAllRows(d *harness.Cluster) {
	d.T.Helper()
	_, before := c.progress()
	var acknowledged []int
	var stored map[string]bool
	d.Eventually("the pool takes rows and returns them", 3*time.Minute, func() (err error) {
		_, acknowledged = c.progress()
		if stored, err = c.read(d.T.Context()); err == nil && len(acknowledged) < len(before)+20 {
			return fmt.Errorf("it has taken %d", len(acknowledged)-len(before))
		}
		return err
	})
	missing := slices.DeleteFunc(slices.Clone(acknowledged), func(row int) bool { return stored[strconv.Itoa(row)] })
	if len(missing) > 0 {
		d.T.Fatalf("%d of %d acknowledged rows are missing, from %d to %d:\n%s",
			len(missing), len(acknowledged), slices.Min(missing), slices.Max(missing), d.CLI("events"))
	}
	d.T.Logf("all %d acknowledged rows are there", len(acknowledged))
}

// read returns the rows that the pool has.
func (c *rowsClient) read(ctx context.Context) (map[string]bool, error) {
	conn, err := c.dialer.DialContext(ctx, "tcp4", c.address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(rowTimeout))
	_, _ = fmt.Fprintln(conn, "all") // After an error, no answer comes.
	answer, err := io.ReadAll(conn)
	stored := map[string]bool{}
	for row := range strings.FieldsSeq(string(answer)) {
		stored[row] = true
	}
	return stored, err
}

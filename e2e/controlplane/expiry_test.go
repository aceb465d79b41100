//go:build machine

package controlplane

//test:run long

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/pki"
)

// programAt returns the path of a copy of the server binary whose wall clock is ahead by offset. It patches the epoch constant in
// time.Now (see clock_test.go).
func programAt(t *testing.T, offset time.Duration) string {
	const loadAddress = 0x400000 // of Go executables on amd64
	address, err := wallEpochAddress()
	check(t, err)
	program, err := os.ReadFile(currentRelease)
	check(t, err)
	binary.LittleEndian.PutUint32(program[address-loadAddress:], uint32(wallEpoch+offset/time.Second))
	path := filepath.Join(t.TempDir(), "provisionr")
	check(t, os.WriteFile(path, program, 0o700))
	return path
}

// TestServersReturnAfterTheirCertificatesExpired restarts a cluster after 60 simulated days of downtime. The first two servers must
// accept each other's expired certificates to form a quorum. The third then rejoins peers that have already renewed theirs. Each server
// must renew its certificate and accept a write.
func TestServersReturnAfterTheirCertificatesExpired(t *testing.T) {
	const downtime = 60 * 24 * time.Hour
	c := newCluster(t, currentRelease, newNodes(t, 3))
	expired := func(n *node) bool {
		chain, err := pki.ParseCerts([]byte(shell(t, "cat %s", n.data("identity/cert.pem"))))
		check(t, err)
		return pki.Expired(chain[0], time.Now().Add(downtime))
	}
	for _, n := range c.nodes {
		if n.stop(syscall.SIGKILL); !expired(n) {
			t.Fatalf("the certificate of %s outlasts the downtime", n.name)
		}
	}
	c.program = programAt(t, downtime)
	for _, group := range [][]*node{c.nodes[:2], c.nodes[2:]} {
		for _, n := range group {
			c.start(n)
		}
		for _, n := range group {
			if c.awaitReady(n); expired(n) {
				t.Errorf("%s serves with an expired certificate", n.name)
			}
			c.cli(n, "token create via-"+n.name)
		}
	}
}

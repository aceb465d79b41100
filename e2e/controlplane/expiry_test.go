//go:build machine && long

package controlplane

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/pki"
)

// programAt returns a copy of the program whose wall clock is ahead.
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

// TestServersReturnAfterTheirCertificatesExpired starts two servers that must accept each other's expired certificates, and then
// a third whose peers have new ones.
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

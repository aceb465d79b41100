package porttest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
)

// The range lies below 32768, where Linux's ephemeral ports begin (ip_local_port_range in ip(7)), and below the fixed ports of e2e.
const first, count = 11000, 4000

// Reserve returns a loopback port that is free for TCP and UDP. Until the test ends, no other caller gets it, in any process.
func Reserve(t testing.TB) uint16 {
	t.Helper()
	start := rand.IntN(count)
	for i := range count {
		port := first + (start+i)%count
		// An abstract socket is a lock that ends with its process.
		lock, err := net.Listen("unix", fmt.Sprintf("@provisionr-test-port-%d", port))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })
		if free(port) {
			return uint16(port)
		}
	}
	t.Fatalf("no port from %d to %d is free", first, first+count-1)
	return 0
}

func free(port int) bool {
	// A child that is forked meanwhile would hold the probes' sockets until it executes.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	address := fmt.Sprintf("127.0.0.1:%d", port)
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", address)
	return err == nil && udp.Close() == nil
}

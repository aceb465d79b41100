package porttest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"testing"
)

// The range lies below 32768, where Linux's ephemeral ports begin (ip_local_port_range in ip(7)), with room for offsets.
const first, count = 11000, 16000

// Reserve returns a loopback port that is free for TCP and UDP, and reserves it until the test ends. It does the same for the ports at
// the given offsets from it.
func Reserve(t testing.TB, offsets ...int) uint16 {
	t.Helper()
	taken := func(port int) bool { return !lock(t, fmt.Sprint("port-", port)) || !isFree(port) }
	start := rand.IntN(count)
	for i := range count {
		port := first + (start+i)%count
		if !taken(port) && !slices.ContainsFunc(offsets, func(offset int) bool { return taken(port + offset) }) {
			return uint16(port)
		}
	}
	t.Fatalf("no port from %d to %d is free", first, first+count-1)
	return 0
}

// lock tries to lock a name across all processes until the test ends, and reports whether it succeeded. It uses an abstract Unix
// socket, which the kernel releases if the process dies.
func lock(t testing.TB, name string) bool {
	socket, err := net.Listen("unix", "@provisionr-test-"+name)
	if err == nil {
		t.Cleanup(func() { _ = socket.Close() })
	}
	return err == nil
}

func isFree(port int) bool {
	// Block forks, because a child would keep these sockets open until it calls exec.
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

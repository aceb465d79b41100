//go:build linux

package labtest

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"testing"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// ThisHost is the network namespace in which the test runs.
const ThisHost = "/proc/thread-self/ns/net"

// Lab is a simulated host that replaces the internet for the machines in one subnet. It serves DNS, NTP and a package mirror from its
// own network namespace, until the test ends.
type Lab struct {
	t         testing.TB
	address   string
	namespace *os.File

	mu      sync.Mutex
	records []dns.RR
}

// Address returns the lab's IP address in a subnet. Machines need it only as their DNS server, and find the other services by name.
func Address(subnet porttest.Subnet) string { return subnet.Address(253) }

// Start connects a lab to a bridge of the test. bridgeNamespace is the path of the network namespace that has the bridge.
func Start(t testing.TB, subnet porttest.Subnet, bridgeNamespace, bridge string) *Lab {
	t.Helper()
	l := &Lab{t: t, address: Address(subnet)}
	l.createNamespace()
	l.connect(bridgeNamespace, bridge)
	t.Cleanup(l.serveDNS())
	t.Cleanup(l.serveNTP())
	t.Cleanup(l.serveMirror())
	return l
}

// createNamespace creates a namespace without a name. The kernel removes it and its link even if the test is killed.
func (l *Lab) createNamespace() {
	l.check(onOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		l.namespace, err = os.Open("/proc/thread-self/ns/net")
		return err
	}))
	l.t.Cleanup(func() { l.namespace.Close() })
}

func (l *Lab) connect(bridgeNamespace, bridge string) {
	const script = `bridge=$1 lab=$2 address=$3
		echo 0 >/proc/sys/net/ipv4/conf/$bridge/forwarding
		ip link add up master $bridge type veth peer name eth0 netns $lab
		nsenter --net=$lab ip address add $address/24 dev eth0
		nsenter --net=$lab ip link set eth0 up`
	cmd := exec.Command("nsenter", "--net="+bridgeNamespace, "sh", "-euc", script, "-", bridge, "/proc/self/fd/3", l.address)
	cmd.ExtraFiles = []*os.File{l.namespace}
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("cannot connect the lab to the bridge %s: %v\n%s", bridge, err, out)
	}
}

// listen opens a port of the lab with net.Listen or net.ListenPacket.
func listen[Socket any](l *Lab, open func(network, address string) (Socket, error), network, port string) (socket Socket) {
	l.check(onOwnThread(func() (err error) {
		if err := unix.Setns(int(l.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		socket, err = open(network, l.address+":"+port)
		return err
	}))
	return socket
}

// onOwnThread runs f on a locked OS thread, so that f can change the thread's network namespace, and then restores the namespace.
// Letting the thread exit instead would kill any child processes that it has started with Pdeathsig.
func onOwnThread(f func() error) error {
	runtime.LockOSThread()
	home, err := os.Open(ThisHost)
	if err != nil {
		return err
	}
	defer home.Close()
	err = f()
	if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("cannot return to the test's network namespace: %w", err)
	}
	runtime.UnlockOSThread()
	return err
}

func (l *Lab) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatalf("cannot set up the lab: %v", err)
	}
}

//go:build linux

package vpn

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/need"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// roleVariable is the environment variable that selects the role of a re-executed TestMesh process: "hub", which owns the bridge and
// drives the test, or "machine".
const roleVariable = "PROVISIONR_TEST_VPN"

// TestMesh runs three machines, each in its own namespaces: a relay, and two machines behind NAT that reach each other through it. A
// fourth peer is added later. The real resources configure everything, with the real user-space program if the kernel has no WireGuard.
func TestMesh(t *testing.T) {
	switch os.Getenv(roleVariable) {
	case "":
		need.Program(t, "ip", "nft", "mount")
		need.UserNamespaces(t)
		need.Command(t, "access to /dev/net/tun", "sh", "-c", "test -c /dev/net/tun && : <>/dev/net/tun")
		program := filepath.Join(t.TempDir(), "provisionr-wireguard")
		if out, err := exec.Command("go", "build", "-o", program, "github.com/provisionr/provisionr/cmd/provisionr-wireguard").CombinedOutput(); err != nil {
			t.Fatalf("cannot build the program: %v\n%s", err, out)
		}
		cmd := reexec("hub")
		cmd.Env = append(cmd.Env, "PROGRAM="+program)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("in its namespaces: %v\n%s", err, out)
		}
	case "hub":
		runHub(t)
	case "machine":
		runMachine(t)
	}
}

func reexec(which string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], "-test.run=^TestMesh$", "-test.v")
	cmd.Env = append(os.Environ(), roleVariable+"="+which)
	return cmd
}

// request is an instruction from the hub to a machine, sent as one line of JSON.
type request struct {
	// Do names the action. See handleRequest.
	Do    string
	State *desired.State
	// Address to reach.
	Address string
	// Routes are the ranges that must lead into the VPN now.
	Routes []string
	// Outer is the MTU to set on the machine's eth0, and MTU is the MTU expected of the VPN afterwards.
	Outer, MTU int
}

// remote is a machine as the hub sees it.
type remote struct {
	t      *testing.T
	name   string
	in     io.Writer
	answer *bufio.Scanner
	key    string
}

func (r *remote) read() string {
	r.t.Helper()
	for r.answer.Scan() {
		if line, ok := strings.CutPrefix(r.answer.Text(), "ANSWER "); ok {
			return line
		}
		r.t.Log(r.name, r.answer.Text())
	}
	r.t.Fatalf("%s ended", r.name)
	return ""
}

func (r *remote) do(o request) {
	r.t.Helper()
	if err := json.NewEncoder(r.in).Encode(o); err != nil {
		r.t.Fatal(err)
	}
	if got := r.read(); got != "done" {
		r.t.Fatalf("%s cannot %s: %s", r.name, o.Do, got)
	}
}

func shell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// runHub creates the bridge, starts the machines, and runs the scenario.
func runHub(t *testing.T) {
	shell(t, "ip link set lo up; ip link add br0 type bridge; ip link set br0 up")
	machines := make([]*remote, 3)
	for i := range machines {
		machines[i] = launch(t, i+1)
	}
	nodes := func() []*agentv1.VpnNode {
		return []*agentv1.VpnNode{
			{Name: "hub-1", MachineId: "m-1", PublicKey: machines[0].key, Endpoint: "10.0.0.1:51820", Address: "10.99.0.1", Relay: true, Gateway: true, Routes: []string{"172.31.0.0/16"}},
			{Name: "nat-2", MachineId: "m-2", PublicKey: machines[1].key, Address: "10.99.0.2", BehindNat: true},
			{Name: "nat-3", MachineId: "m-3", PublicKey: machines[2].key, Address: "10.99.0.3", BehindNat: true, Via: "m-1"},
		}
	}
	state := func(i int) *desired.State {
		n := nodes()
		s := &desired.State{Machine: &agentv1.MachineComponent{MachineId: fmt.Sprintf("m-%d", i), Address: fmt.Sprintf("10.0.0.%d", i), Vpn: &agentv1.VpnMember{
			Cidr: "10.99.0.0/24", Address: fmt.Sprintf("10.99.0.%d", i), Relay: i == 1, Gateway: i == 1, BehindNat: i > 1, Mtu: 1400,
		}}, Pool: &agentv1.PoolComponent{}, VPN: n}
		if i == 3 {
			n[2].Via, n[1].Via = "", "m-1" // each pool's own view: the others are behind the relay
		}
		return s
	}
	for i, m := range machines {
		s := state(i + 1)
		o := request{Do: "converge", State: s}
		if i > 0 {
			o.Routes = []string{"172.31.0.0/16"}
		}
		m.do(o)
	}
	machines[1].do(request{Do: "dial", Address: "10.99.0.1"})
	machines[2].do(request{Do: "dial", Address: "10.99.0.1"})
	machines[1].do(request{Do: "dial", Address: "10.99.0.3"})
	machines[2].do(request{Do: "dial", Address: "10.99.0.2"})

	// Machines 2 and 3 represent two networks that the VPN joins, first through the relay and then directly.
	for _, direct := range []bool{false, true} {
		for i, m := range machines {
			s := state(i + 1)
			for j, n := range s.VPN[1:] {
				own := fmt.Sprintf("10.0.0.%d", j+2)
				if n.Joined = []string{own + "/32"}; direct {
					n.Endpoint, n.Via = own+":51820", ""
				}
				if member := s.Machine.Vpn; member.Relay {
					member.Relayed = append(member.Relayed, n.Joined...)
				} else if n.MachineId != s.Machine.MachineId {
					member.Joined = n.Joined
				}
			}
			m.do(request{Do: "join", State: s})
		}
		machines[1].do(request{Do: "dial-joined", Address: "10.0.0.3"})
		machines[2].do(request{Do: "dial-joined", Address: "10.0.0.2"})
	}
	// Running the undo commands of a change that was never applied must leave the routing rules working.
	machines[1].do(request{Do: "undo", State: state(2)})
	machines[1].do(request{Do: "dial-joined", Address: "10.0.0.3"})
	machines[2].do(request{Do: "converge", State: state(3)})

	// A smaller network lowers the MTU, and a larger one does not raise it.
	machines[1].do(request{Do: "set-underlay-mtu", State: state(2), Outer: 1450, MTU: 1390})
	machines[1].do(request{Do: "set-underlay-mtu", State: state(2), Outer: 1500, MTU: 1400})

	// Adding a peer and removing a range preserves the existing handshakes.
	s := state(2)
	s.VPN = append(s.VPN, &agentv1.VpnNode{Name: "admin", PublicKey: "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", Address: "10.99.0.200"})
	s.VPN[0].Routes = nil
	machines[1].do(request{Do: "converge", State: s})
	machines[1].do(request{Do: "check-handshake", Address: "10.99.0.1/32"})
	machines[1].do(request{Do: "leave"})
	machines[0].do(request{Do: "leave"})
}

// launch starts a machine's process, and connects it to the bridge with a veth pair.
func launch(t *testing.T, i int) *remote {
	t.Helper()
	cmd := reexec("machine")
	cmd.Env = append(cmd.Env, fmt.Sprintf("NUMBER=%d", i))
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("machine %d: %v", i, err)
		}
	})
	shell(t, fmt.Sprintf("ip link add v%d type veth peer name eth0 address 02:00:00:00:00:0%[1]d netns %d; ip link set v%[1]d master br0 up", i, cmd.Process.Pid))
	r := &remote{t: t, name: fmt.Sprintf("machine %d", i), in: in, answer: bufio.NewScanner(out)}
	r.answer.Buffer(nil, 1<<20)
	r.do(request{Do: "network"})
	r.key = r.read()
	return r
}

// runMachine executes the requests on standard input, and prints an ANSWER line for each.
func runMachine(t *testing.T) {
	root := t.TempDir()
	// Mount a private /run, because all machines use the same interface name, and so the same socket path.
	shell(t, "mount --make-rprivate /; mount -t tmpfs tmpfs /run; mkdir "+root+"/proc; mount --rbind /proc "+root+"/proc")
	t.Cleanup(func() { shell(t, "umount -l "+root+"/proc") })
	units := &wireGuardRunner{Units: &hosttest.Units{}, path: os.Getenv("PROGRAM")}
	units.Set(unit, host.Unit{Load: "loaded", Active: "inactive"})
	t.Cleanup(func() {
		if err := units.terminate(); err != nil {
			t.Error(err)
		}
	})
	h := &host.Host{Root: root, Units: units, Commands: host.Processes{}}
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 1<<20)
	for input.Scan() {
		var o request
		if err := json.Unmarshal(input.Bytes(), &o); err != nil {
			t.Fatal(err)
		}
		if err := handleRequest(t, h, units, o); err != nil {
			fmt.Println("\nANSWER", strings.ReplaceAll(err.Error(), "\n", "; "))
			continue
		}
		fmt.Println("\nANSWER done")
		if o.Do == "network" {
			key, err := PublicKey(h)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Println("\nANSWER", key)
		}
	}
}

func handleRequest(t *testing.T, h *host.Host, p *wireGuardRunner, o request) error {
	switch o.Do {
	case "network":
		// A new namespace begins with the host's setting.
		shell(t, "echo 0 > /proc/sys/net/ipv4/ip_forward; ip link set lo up; ip address add 10.0.0."+os.Getenv("NUMBER")+"/24 dev eth0; ip link set eth0 up")
		return convergeAll(t, New(&desired.State{Machine: &agentv1.MachineComponent{Vpn: &agentv1.VpnMember{Cidr: "10.99.0.0/24"}}}, h))
	case "converge":
		o.State.Programs = p
		if err := convergeAll(t, New(o.State, h)); err != nil {
			return err
		}
		for _, to := range o.Routes {
			if out, err := exec.Command("ip", "route", "show", to).Output(); err != nil || !strings.Contains(string(out), "dev pvn0") {
				return fmt.Errorf("route to %s: %q, %v", to, out, err)
			}
		}
		return serve(o.State.Machine.Vpn.Address)
	case "join": // Converge with joined networks, and block TCP outside the VPN.
		// Joined networks have routers between them, but these share a link, where strict rp_filter leaves ARP requests from a
		// joined address unanswered.
		shell(t, "for i in 2 3; do ip neighbour replace 10.0.0.$i lladdr 02:00:00:00:00:0$i dev eth0 nud permanent; done")
		shell(t, "echo 1 > /proc/sys/net/ipv4/conf/all/rp_filter\n"+
			"nft 'table ip t { chain c { type filter hook input priority 0; iifname eth0 ip protocol tcp drop; }; }'")
		o.State.Programs = p
		return errors.Join(convergeAll(t, New(o.State, h)), serve(o.State.Machine.Address))
	case "dial-joined": // Connect to a joined network, and check the source address.
		c, err := net.DialTimeout("tcp", o.Address+":7", 20*time.Second)
		if err != nil {
			return err
		}
		defer c.Close()
		if got, want := c.LocalAddr().(*net.TCPAddr).IP.String(), "10.0.0."+os.Getenv("NUMBER"); got != want {
			return fmt.Errorf("the source is %s, want %s", got, want)
		}
	case "undo":
		o.State.Programs = p
		r := New(o.State, h)[1].(*tunnel)
		undo, err := r.Traits().Guard().Undo(t.Context())
		if err != nil {
			return err
		}
		for _, command := range undo.Commands { // Nothing has changed yet.
			shell(t, strings.Join(command, " "))
		}
		// The VPN's two rules, with priorities 7446 and 7447, are still there.
		shell(t, "ip rule show | grep -c '^744' | grep -x 2")
	case "set-underlay-mtu": // Change the underlay's MTU, and check the VPN's.
		shell(t, fmt.Sprint("ip link set eth0 mtu ", o.Outer))
		o.State.Programs = p
		if err := convergeAll(t, New(o.State, h)); err != nil {
			return err
		}
		if link, err := net.InterfaceByName(Link); err != nil || link.MTU != o.MTU {
			return fmt.Errorf("got %+v, %v, want MTU %d", link, err, o.MTU)
		}
	case "dial":
		c, err := net.DialTimeout("tcp", o.Address+":7", 20*time.Second)
		if err != nil {
			return err
		}
		return c.Close()
	case "check-handshake": // Check that the handshake with the relay has survived.
		d, err := readDevice()
		if err != nil {
			return err
		}
		for _, peer := range d.Peers {
			if formatRanges(allowedOf(&peer)) == "10.99.0.1/32,10.99.0.3/32" && !peer.LastHandshakeTime.IsZero() {
				return nil
			}
		}
		return fmt.Errorf("no handshake with a peer for %s is left among %d", o.Address, len(d.Peers))
	case "leave": // Leave the VPN, and check that nothing remains.
		if err := convergeAll(t, New(&desired.State{Machine: &agentv1.MachineComponent{}}, h)); err != nil {
			return err
		}
		shell(t, "! ip rule show | grep '^744'")
		if key, err := PublicKey(h); key != "" || err != nil {
			return fmt.Errorf("key %q, %v", key, err)
		}
		if forward, err := isOn(h, forward4); forward || err != nil {
			return fmt.Errorf("forwarding is %v, %v", forward, err)
		}
		if _, err := net.InterfaceByName(Link); err == nil {
			return fmt.Errorf("%s is still there", Link)
		}
		if _, err := os.Stat("/var/run/wireguard/" + Link + ".sock"); err == nil {
			return fmt.Errorf("the socket of %s is still there", Link)
		}
	}
	return nil
}

// convergeAll checks, applies and checks again.
func convergeAll(t *testing.T, all []converge.Resource) error {
	for _, r := range all {
		before, err := r.Check(t.Context())
		if err == nil && !before.Empty() {
			if guard := r.Traits().Guard; guard != nil {
				if _, err := guard().Undo(t.Context()); err != nil {
					return err
				}
			}
			err = r.Apply(t.Context())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", r.Name(), err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			return fmt.Errorf("%s after %q: %q, %w", r.Name(), before.Diff, d.Diff, err)
		}
	}
	return nil
}

// serve accepts connections on an address, once.
func serve(address string) error {
	l, err := net.Listen("tcp", address+":7")
	if err != nil {
		if strings.Contains(err.Error(), "in use") {
			return nil
		}
		return err
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	return nil
}

//go:build machine

package local

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/porttest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// These tests boot real machines. They need root, mmdebstrap, nft and a Debian archive, and fail without them.

// fixture is a local provider for a new test cluster on this host, with one network. Its methods identify machines by a small number n.
type fixture struct {
	t       *testing.T
	config  Config
	p       *Provider
	network *provisionrv1.NetworkSpec
	prefix  netip.Prefix
	// sysctls are the host's settings before the test. The map is empty if another cluster had already raised them.
	sysctls map[string]string
}

// bootLimit is long enough for a host that is itself an emulated virtual machine. A boot normally takes two seconds.
const bootLimit = 5 * time.Minute

// newFixture sets up a provider. When the test ends, it calls Cleanup and checks that nothing is left on the host.
func newFixture(t *testing.T) *fixture {
	t.Helper()
	prefix := netip.MustParsePrefix(porttest.ReserveSubnet(t).CIDR())
	id := "t-" + strings.ToLower(rand.Text()[:10])
	dir, err := os.MkdirTemp("/var/tmp", "provisionr-test-")
	if err != nil {
		t.Fatal(err)
	}
	s := &fixture{t: t, prefix: prefix, sysctls: map[string]string{}, config: Config{
		ClusterID: id, DataDir: dir + "/local", Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug})),
	}}
	for _, setting := range []string{"/proc/sys/net/ipv4/ip_forward", "/proc/sys/fs/inotify/max_user_instances"} {
		value, err := os.ReadFile(setting)
		if err != nil {
			t.Fatal(err)
		}
		s.sysctls[setting] = string(value)
	}
	if sysctlsInUse() {
		clear(s.sysctls)
	}
	t.Cleanup(func() {
		p, err := New(s.config)
		if err != nil {
			t.Error(err)
			return
		}
		if err := p.Cleanup(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
		s.assertNothingLeft()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	s.p = s.open()
	s.network, err = s.p.EnsureNetwork(t.Context(), s.networkObject())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// forSubtest returns a copy of the fixture that reports failures to t.
func (s *fixture) forSubtest(t *testing.T) *fixture {
	sub := *s
	sub.t = t
	return &sub
}

// open makes another Provider on the same directory, as a restarted server does.
func (s *fixture) open() *Provider {
	s.t.Helper()
	p, err := New(s.config)
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

// run runs the provider's services until the test ends.
func (s *fixture) run() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := s.p.Run(ctx); err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(func() { cancel(); running.Wait() })
}

func (s *fixture) networkObject() *provisionrv1.Network {
	return &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "local"},
		Spec:     &provisionrv1.NetworkSpec{Cidr: s.prefix.String(), Provider: "local"},
	}
}

// request returns a launch request for machine n, with user-data that runs the shell commands.
func (s *fixture) request(n int, commands ...string) provider.LaunchRequest {
	var data strings.Builder
	data.WriteString("#cloud-config\nruncmd:\n")
	for _, c := range commands {
		fmt.Fprintf(&data, "- %s\n", c)
	}
	return provider.LaunchRequest{
		UserData: []byte(data.String()),
		Request: &provisionrv1.LaunchRequest{
			MachineId: machineID(n), ClusterId: s.config.ClusterID, ClusterName: "test", Attempt: 1, Pool: "web", Slot: fmt.Sprintf("web-%d", n),
			Fqdn: fmt.Sprintf("web-%d.provisionr.internal", n), Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
			Network: "local", Address: s.address(n).String(), PrefixLength: 24, Gateway: s.network.GetGateway(),
			DnsServers: s.network.GetDnsServers(), HttpProxy: s.network.GetHttpProxy(),
		},
	}
}

func machineID(n int) string { return fmt.Sprintf("m-aaaaaaaaaaaaaa%c%c", 'a'+n/26, 'a'+n%26) }

func (s *fixture) address(n int) netip.Addr {
	a := s.prefix.Addr().As4()
	a[3] = byte(10 + n)
	return netip.AddrFrom4(a)
}

// launch starts machine n and waits until systemd has finished the boot.
func (s *fixture) launch(n int, commands ...string) {
	s.t.Helper()
	instance, err := s.p.Launch(s.t.Context(), s.request(n, commands...))
	if err != nil {
		s.t.Fatal(err)
	}
	if instance.MachineID != machineID(n) || instance.State != provider.Running || instance.Address != s.address(n) {
		s.t.Fatalf("launched %+v, want %s running at %s", instance, machineID(n), s.address(n))
	}
	s.waitForBoot(n)
}

func (s *fixture) waitForBoot(n int) {
	s.t.Helper()
	for deadline := time.Now().Add(bootLimit); ; {
		out, _ := s.p.Enter(s.t.Context(), machineID(n), "systemctl", "is-system-running", "--wait")
		state := strings.TrimSpace(string(out))
		switch {
		case state == "running":
			return
		case state == "degraded" || time.Now().After(deadline):
			failed, _ := s.p.Enter(s.t.Context(), machineID(n), "systemctl", "--failed", "--no-legend")
			console, _ := s.p.Console(s.t.Context(), machineID(n), "")
			s.t.Fatalf("machine %d is %s, want running\n%s\n%s", n, state, failed, console)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// sh runs a shell script in machine n and returns its output. The script must succeed.
func (s *fixture) sh(n int, script string) string {
	s.t.Helper()
	out, err := s.p.Enter(s.t.Context(), machineID(n), "sh", "-ec", script)
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s *fixture) states() map[string]provider.State {
	s.t.Helper()
	states := map[string]provider.State{}
	for instance, err := range s.p.List(s.t.Context()) {
		if err != nil {
			s.t.Fatal(err)
		}
		states[instance.MachineID] = instance.State
	}
	return states
}

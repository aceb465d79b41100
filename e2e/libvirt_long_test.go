//go:build machine && long

package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/libvirttest"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/internal/machine/ntp"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

const libvirtLab = `
apiVersion: provisionr/v1
kind: Provider
metadata: {name: lab}
spec:
  plugin: {name: libvirt, settings: {uri: "qemu:///system?socket=%s"}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: lab}
spec: {provider: lab, id: lab, cidr: %s, managed: true, httpProxy: "http://%s", ntpServers: [%s]}
---
`

// TestLibvirt proves the pool of every provider on a real libvirtd, through the real server and plugin.
func TestLibvirt(t *testing.T) {
	t.Parallel()
	subnet := porttest.ReserveSubnet(t)
	daemon := libvirttest.Start(t, repo, subnet.Gateway()+"/24")
	address, proxy := joinLab(t, daemon, subnet)
	builder := &image.Builder{Dir: "/var/cache/provisionr/qemu", Archive: archive.Open(archive.Config{})}
	base, err := builder.Ensure(t.Context(), rootfs.Default())
	pool, errPool := os.ReadFile("testdata/everywhere.yaml")
	if err := errors.Join(err, errPool); err != nil {
		t.Fatal(err)
	}
	output(t, "testdata/bootable", base.Path, filepath.Join(daemon.Images, "debian-12-bootable.img"))

	d := startDev(t, "--no-local", "--network-host", "lab="+address, "--plugin", "libvirt="+binary("provisionr-plugin-libvirt"))
	manifest := fmt.Sprintf(libvirtLab, daemon.Socket, subnet.CIDR(), proxy, address) +
		strings.NewReplacer("PROVIDER", "lab", "NETWORK", "lab").Replace(string(pool))
	// It exits with 2, for there is something to change.
	if plan, err := d.try("plan", "-f", d.manifest(manifest)); !strings.Contains(plan, "image: debian-12-bootable.img") {
		t.Fatalf("the plan lacks the image: %v\n%s", err, plan)
	}
	d.awaitPlugins(0)
	if out, err := d.try("apply", "-f", d.manifest(manifest), "--yes", "--timeout", "19m"); err != nil {
		console, _ := d.try("console", "everywhere-1")
		t.Fatalf("%v\n%s\n%s", err, out, console)
	}
	// An emulated machine on a busy host may be late with an answer.
	d.eventually("every proof holds", 5*time.Minute, func() error {
		_, err := d.try("verify", "everywhere")
		return err
	})
	m := d.bySlot("everywhere")["everywhere-1"]

	if err := syscall.Kill(d.awaitPlugins(1)[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	d.eventually("a new plugin reads the console", time.Minute, func() error {
		console, err := d.try("console", "everywhere-1")
		if err == nil && !strings.Contains(console, "Cloud-init") {
			err = fmt.Errorf("it has %q", console)
		}
		return err
	})
	if got := d.pv("exec", "everywhere-1", "--", "cat", "/etc/everywhere"); !strings.HasPrefix(got, m.Spec.Fqdn+"\n") {
		t.Errorf("the machine says %q", got)
	}
	if now := d.bySlot("everywhere")["everywhere-1"]; now.Metadata.Name != m.Metadata.Name {
		t.Errorf("the plugin's crash cost the machine: got %s, want %s", now.Metadata.Name, m.Metadata.Name)
	}
	d.pv("provider", "check", "lab")

	d.pv("delete", "pool", "everywhere", "--yes", "--wait")
	if left, err := filepath.Glob(filepath.Join(daemon.Images, "provisionr*")); err != nil || len(left) > 0 {
		t.Errorf("volumes are left: %v %v", left, err)
	}
	d.pv("delete", "network", "lab", "--yes")
	d.pv("delete", "provider", "lab", "--yes")
	d.awaitPlugins(0)
}

// joinLab connects this host with the daemon's bridge, and serves packages and time there. The link ends with the daemon.
func joinLab(t *testing.T, daemon libvirttest.Daemon, subnet porttest.Subnet) (address, proxy string) {
	address, pid := subnet.Address(250), strconv.Itoa(daemon.PID)
	output(t, "sh", "-ec", `ip link add lab$1 up type veth peer name uplink netns $1; ip address add $2/24 dev lab$1
		nsenter -t $1 -n ip link set uplink master lab0 up`, "-", pid, address)
	packages, errProxy := archive.Open(archive.Config{}).Proxy()
	listener, errListen := net.Listen("tcp", address+":0")
	clock, errClock := net.ListenPacket("udp", net.JoinHostPort(address, strconv.Itoa(ntp.Port)))
	if err := errors.Join(errProxy, errListen, errClock); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, packages)
	go new(ntp.Responder).Serve(t.Context(), clock)
	return address, listener.Addr().String()
}

// awaitPlugins waits until the server has so many child processes, and returns them.
func (d *dev) awaitPlugins(n int) (pids []int) {
	d.t.Helper()
	d.eventually(fmt.Sprintf("the server runs %d plugins", n), time.Minute, func() error {
		pids = nil
		out, _ := exec.Command("pgrep", "-P", strconv.Itoa(d.cmd.Process.Pid)).Output() // It fails if there is none.
		for field := range strings.FieldsSeq(string(out)) {
			pid, _ := strconv.Atoi(field)
			pids = append(pids, pid)
		}
		if len(pids) != n {
			return fmt.Errorf("it has %v", pids)
		}
		return nil
	})
	return pids
}

//go:build machine && long

package e2e

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	"github.com/provisionr/provisionr/e2e/support/ec2test/model"
	"github.com/provisionr/provisionr/internal/machine/ntp"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

const (
	// vpcRouter is the gateway of the fake's first subnet. It also has the servers, DHCP, DNS, time and the package proxy.
	vpcRouter, vpcSubnet = "172.31.0.1", "172.31.0.0/20"
	// vpcName is a name that only the VPC's own DNS knows.
	vpcName = "router.vpc.test"
	// vpcMetadata and vpcTime are EC2's services (Amazon EC2 User Guide, "Access instance metadata" and "Set the time reference").
	vpcMetadata, vpcTime = "169.254.169.254", "169.254.169.123"
	guestMAC             = "02:00:00:00:00:01"
	hostCache            = "/var/cache/provisionr"
)

// vpc is a network namespace that stands for a subnet at EC2. It has no link to the host, and only packages get in, through the proxy.
type vpc struct {
	t   *testing.T
	ec2 *ec2test.Server
	// api is the URL of ec2.
	api string
}

// enterVPC moves the calling goroutine into a new namespace for good, and with it the sockets that it opens and the programs that it
// starts. Other goroutines stay outside, which is how the proxy reaches the archive.
func enterVPC(t *testing.T) *vpc {
	// The fake's model may have to be downloaded.
	if _, err := model.Load(); err != nil {
		t.Fatal(err)
	}
	outside := output(t, "readlink", "/proc/self/ns/net")
	runtime.LockOSThread() // Never unlocked, so the thread ends with the goroutine.
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	if output(t, "readlink", "/proc/self/ns/net") == outside {
		t.Fatal("programs still start in the host's network")
	}
	output(t, "sh", "-ec", `ip link set lo up; ip address add $1 dev lo; ip address add $2 dev lo
		ip tuntap add guest mode tap; ip address add $3/20 dev guest; ip link set guest up`, "sh", vpcMetadata, vpcTime, vpcRouter)

	v := &vpc{t: t, ec2: ec2test.Start(t, ec2test.Config{})}
	v.ec2.Setenv(t)
	v.api = "http://" + v.serve("127.0.0.1:0", v.ec2)
	proxy, err := archive.Open(archive.Config{}).Proxy()
	if err != nil {
		t.Fatal(err)
	}
	v.serve(vpcRouter+":3142", proxy)
	// The cloud's clock is wrong, so that a machine which follows it fails its proof.
	for address, offset := range map[string]time.Duration{vpcRouter: 0, vpcTime: time.Minute} {
		conn, err := net.ListenPacket("udp4", address+":123")
		if err != nil {
			t.Fatal(err)
		}
		go (&ntp.Responder{Offset: offset}).Serve(t.Context(), conn)
	}
	return v
}

// serve answers HTTP until the test ends, and returns the address.
func (v *vpc) serve(address string, handler http.Handler) string {
	listener, err := net.Listen("tcp4", address)
	if err != nil {
		v.t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	v.t.Cleanup(func() { _ = server.Close() })
	return listener.Addr().String()
}

// run runs a program until the test ends, and logs the end of its output if that has failed.
func (v *vpc) run(name string, args ...string) {
	log, err := os.Create(filepath.Join(v.t.TempDir(), name+".log"))
	if err != nil {
		v.t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.CommandContext(v.t.Context(), name, args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		v.t.Fatal(err)
	}
	v.t.Cleanup(func() {
		_ = cmd.Wait() // It has been killed.
		if text, _ := os.ReadFile(log.Name()); v.t.Failed() {
			v.t.Logf("%s:\n%s", name, text[max(0, len(text)-32<<10):])
		}
	})
}

// boot starts the instance, with its journal on the console. It is emulated, because some hosts have a /dev/kvm that runs no kernel.
func (v *vpc) boot(disk image.Image, instance ec2test.Instance) *metadataService {
	service := newMetadataService(instance)
	v.serve(vpcMetadata+":80", service)
	address := instance.Address.String()
	v.run("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--leasefile-ro", "--no-resolv", "--no-hosts", "--no-ping",
		"--bind-interfaces", "--listen-address="+vpcRouter, "--local=/#/", "--host-record="+vpcName+","+vpcRouter,
		"--dhcp-range="+address+",static,255.255.240.0", "--dhcp-host="+guestMAC+","+address)
	overlay := filepath.Join(v.t.TempDir(), "disk.qcow2")
	output(v.t, "qemu-img", "create", "-f", "qcow2", "-F", disk.Format, "-b", disk.Path, overlay)
	// cloud-init knows EC2 by a serial number and a UUID that are equal and begin with ec2 (its tools/ds-identify).
	const uuid = "ec2e1916-9099-7caf-fd21-012345abcdef"
	// It is always emulated: on some hosts /dev/kvm opens, and no kernel starts with it.
	v.run("qemu-system-x86_64", "-nodefaults", "-display", "none", "-serial", "stdio", "-machine", "q35", "-accel", "tcg",
		"-m", "1024", "-uuid", uuid, "-smbios", "type=1,manufacturer=Amazon EC2,serial="+uuid, "-device", "virtio-rng-pci",
		"-kernel", disk.Kernel, "-append", disk.Append+" mitigations=off norandmaps systemd.journald.forward_to_console=1",
		"-drive", "if=none,id=root,cache=unsafe,file="+overlay, "-device", "nvme,drive=root,serial=root",
		"-netdev", "tap,id=net,script=no,downscript=no,ifname=guest", "-device", "virtio-net-pci,netdev=net,romfile=,mac="+guestMAC)
	return service
}

// metadataService is the part of IMDSv2 that cloud-init reads, in any version of the API.
type metadataService struct {
	values map[string]string
	// reads counts the requests for the user-data.
	reads atomic.Int32
}

func newMetadataService(i ec2test.Instance) *metadataService {
	const card = "meta-data/network/interfaces/macs/" + guestMAC
	return &metadataService{values: map[string]string{
		"user-data":                             string(i.UserData),
		"dynamic/instance-identity/document":    fmt.Sprintf(`{"instanceId": %q, "availabilityZone": %q}`, i.ID, i.Zone),
		"meta-data/instance-id":                 i.ID,
		"meta-data/local-hostname":              "ip-" + strings.ReplaceAll(i.Address.String(), ".", "-") + ".compute.internal",
		"meta-data/local-ipv4":                  i.Address.String(),
		"meta-data/mac":                         guestMAC,
		"meta-data/placement/availability-zone": i.Zone,
		card + "/device-number":                 "0",
		card + "/local-ipv4s":                   i.Address.String(),
		card + "/subnet-ipv4-cidr-block":        vpcSubnet,
	}}
}

func (s *metadataService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const token = "token-of-the-test"
	_, name, _ := strings.Cut(strings.Trim(r.URL.Path, "/"), "/")
	if r.Method == http.MethodPut && name == "api/token" {
		io.WriteString(w, token)
		return
	}
	if r.Header.Get("X-aws-ec2-metadata-token") != token {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if name == "user-data" {
		s.reads.Add(1)
	}
	if value, ok := s.values[name]; ok {
		io.WriteString(w, value)
		return
	}
	entries := map[string]bool{}
	for path := range s.values {
		if below, ok := strings.CutPrefix(path, name+"/"); ok {
			entries[strings.SplitAfter(below, "/")[0]] = true
		}
	}
	if len(entries) == 0 {
		w.WriteHeader(http.StatusNotFound)
	}
	io.WriteString(w, strings.Join(slices.Sorted(maps.Keys(entries)), "\n"))
}

//go:build machine

package main

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"

	"github.com/provisionr/provisionr/e2e/support/libvirttest"
	"github.com/provisionr/provisionr/e2e/support/plugintest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/plugin"
)

const (
	// blankImage is not bootable. These tests need domains, but no operating system in them.
	blankImage = "debian-12-blank.img"
	hostMiB    = 8192
	guestMiB   = 64
)

// host is the test fixture: a real libvirtd behind a fault-injecting proxy, and the compiled plugin.
type host struct {
	libvirttest.Daemon
	*proxy
	api     *libvirt.Libvirt
	pool    libvirt.StoragePool
	program string
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newHost(t *testing.T) *host {
	h := &host{Daemon: libvirttest.Start(t, "../../..", "10.88.0.1/16", ""), program: plugintest.Build(t, ".")}
	h.proxy = newProxy(t, h.Socket)
	h.api = libvirt.NewWithDialer(dialers.NewLocal(dialers.WithSocket(h.Socket)))
	check(t, h.api.Connect())
	h.pool = must(h.api.StoragePoolLookupByName("default"))
	h.addVolume(t, blankImage, make([]byte, 1<<20))
	return h
}

func (h *host) addVolume(t *testing.T, name string, content []byte) {
	check(t, os.WriteFile(filepath.Join(h.Images, name), content, 0o644))
	check(t, h.api.StoragePoolRefresh(h.pool, 0))
}

// startPlugin starts the plugin, which calls libvirtd through the proxy.
func (h *host) startPlugin(t *testing.T, cluster string) provider.Provider {
	return h.startPluginAt(t, cluster, "qemu:///system?socket="+h.path)
}

func (h *host) startPluginAt(t *testing.T, cluster, uri string) provider.Provider {
	return plugintest.New(h.program, map[string]string{"uri": uri, "memoryMib": fmt.Sprint(hostMiB)})(t, cluster)
}

// namer returns a provider that is used only to name things.
func namer(cluster string) *hypervisor { return &hypervisor{Config: plugin.Config{ClusterID: cluster}} }

// define defines a domain directly in libvirt, and removes it when the test ends.
func (h *host) define(t *testing.T, name string, mib int, extraXML string) (undefine func()) {
	const text = `<domain type='qemu'><name>%s</name><memory unit='MiB'>%d</memory><os><type>hvm</type></os>%s</domain>`
	d := must(h.api.DomainDefineXML(fmt.Sprintf(text, name, mib, extraXML)))
	undefine = sync.OnceFunc(func() { check(t, h.api.DomainUndefine(d)) })
	t.Cleanup(undefine)
	return undefine
}

// files returns the files in the storage pool that belong to a cluster.
func (h *host) files(cluster string) []string {
	return must(filepath.Glob(filepath.Join(h.Images, "*_"+cluster+"_*")))
}

func newID() string { return "m-" + strings.ToLower(rand.Text()) }

func labNetwork() *provisionrv1.Network {
	return &provisionrv1.Network{
		Metadata: &provisionrv1.Metadata{Name: "lab"}, Spec: &provisionrv1.NetworkSpec{Id: "machines", Cidr: "10.88.0.0/16", Managed: true},
	}
}

func smallWish() *provisionrv1.Wish {
	return &provisionrv1.Wish{
		Pool: "web", Count: 1, Network: labNetwork(), Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
		Hardware: &provisionrv1.Hardware{MemoryMib: guestMiB},
	}
}

// requestFor returns a launch request for a new machine for the slot web-1.
func requestFor(t *testing.T, p provider.Provider, cluster string, w *provisionrv1.Wish) provider.LaunchRequest {
	t.Helper()
	offer, err := p.Resolve(t.Context(), w)
	check(t, err)
	return provider.LaunchRequest{UserData: []byte("#cloud-config\n"), Request: &provisionrv1.LaunchRequest{
		MachineId: newID(), ClusterId: cluster, Attempt: 1, Pool: "web", Slot: "web-1", Fqdn: "web-1.example.com", Hardware: w.GetHardware(),
		Image: w.GetImage(), Choice: offer.GetChoices()[0], Address: "10.88.0.2", PrefixLength: 16, Gateway: "10.88.0.1",
	}}
}

func listInstances(t *testing.T, p provider.Provider) (all []provider.Instance) {
	t.Helper()
	for i, err := range p.List(t.Context()) {
		check(t, err)
		all = append(all, i)
	}
	return all
}

// The procedures that change something (libvirt, src/remote/remote_protocol.x).
const (
	domainCreate    = 9
	domainDefine    = 11
	domainDestroy   = 12
	domainAutostart = 29
	domainUndefine  = 231
	domainReset     = 245
	volumeCreate    = 93
	volumeDelete    = 94
	volumeUpload    = 208
)

// action is what the proxy does with a call.
type action int

const (
	pass action = iota
	// dropRequest closes the connection instead of forwarding the call.
	dropRequest
	// dropResponse forwards the call, and closes the connection when libvirtd responds.
	dropResponse
	// killPlugin forwards the call and kills the plugin.
	killPlugin
	// reportMigrated answers a request for a domain's state as if the domain had been migrated. A real migration needs a second host.
	reportMigrated
)

// proxy forwards libvirt's protocol (libvirt.org/kbase/internals/rpc.html), and injects faults into individual calls.
type proxy struct {
	path string

	mu     sync.Mutex
	decide func(procedure uint32) action
}

func newProxy(t *testing.T, target string) *proxy {
	p := &proxy{path: target + "-proxy"}
	listener := must(net.ListenUnix("unix", &net.UnixAddr{Name: p.path}))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.AcceptUnix()
			if err != nil {
				return
			}
			go p.forward(client, target)
		}
	}()
	return p
}

// intercept sets the callback that chooses the action for each call. The callback never runs concurrently. Nil forwards all calls.
func (p *proxy) intercept(decide func(procedure uint32) action) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.decide = decide
}

func (p *proxy) actionFor(packet []byte) action {
	const call = 0
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.decide == nil || binary.BigEndian.Uint32(packet[typeAt:]) != call {
		return pass
	}
	return p.decide(binary.BigEndian.Uint32(packet[procedureAt:]))
}

func (p *proxy) forward(client *net.UnixConn, target string) {
	defer client.Close()
	daemon, err := net.Dial("unix", target)
	if err != nil {
		return
	}
	defer daemon.Close()
	losing := make(chan struct{})
	go func() {
		defer client.Close()
		for answer, err := readPacket(daemon); err == nil; answer, err = readPacket(daemon) {
			select {
			case <-losing:
				return
			default:
				_, _ = client.Write(answer) // The next read fails too.
			}
		}
	}()
	for packet, err := readPacket(client); err == nil; packet, err = readPacket(client) {
		chosen := p.actionFor(packet)
		switch chosen {
		case dropRequest:
			return
		case reportMigrated:
			const headerLength, reply = 28, 1
			answer := must(binary.Append(packet[:headerLength], binary.BigEndian,
				[]int32{int32(libvirt.DomainShutoff), int32(libvirt.DomainShutoffMigrated)}))
			binary.BigEndian.PutUint32(answer, uint32(len(answer)))
			binary.BigEndian.PutUint32(answer[typeAt:], reply)
			_, _ = client.Write(answer) // The next read fails too.
			continue
		case dropResponse:
			close(losing)
		}
		_, _ = daemon.Write(packet)
		if chosen == killPlugin {
			killPeer(client)
		}
	}
}

// killPeer kills the plugin that has connected.
func killPeer(conn *net.UnixConn) {
	_ = must(conn.SyscallConn()).Control(func(fd uintptr) {
		if peer, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil && peer.Pid > 1 {
			_ = syscall.Kill(int(peer.Pid), syscall.SIGKILL)
		}
	})
}

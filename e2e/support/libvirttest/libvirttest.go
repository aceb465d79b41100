//go:build linux

// Package libvirttest runs a real libvirtd for one test, with tools/libvirtd. It needs root.
package libvirttest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Daemon is a running libvirtd. It has the storage pool "default", and the network "machines" on the bridge lab0.
type Daemon struct {
	// Socket is the read-write socket, and Images the directory of the storage pool.
	Socket, Images string
	// PID is a process in its network namespace.
	PID int
}

// Start runs libvirtd until the test ends. repository is the root of the source tree, and address is the bridge's address in CIDR
// notation. The network's DNS server forwards queries to resolver. If resolver is "", the network has no DNS server.
func Start(t *testing.T, repository, address, resolver string) Daemon {
	t.Helper()
	dir, err := os.MkdirTemp("", "libvirtd-") // The test's own directory may be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(repository, "tools", "libvirtd"), dir, address, resolver)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // It may have failed.
		_ = cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("the end of libvirtd's log:\n%s", provider.ConsoleTail(string(text), 2000))
		}
	})
	d := Daemon{Socket: filepath.Join(dir, "run", "libvirt", "libvirt-sock"), Images: filepath.Join(dir, "images"), PID: cmd.Process.Pid}
	deadline := time.Now().Add(time.Minute)
	err = provider.Await(t.Context(), 10*time.Millisecond, time.Second, func() (bool, error) {
		// libvirtd listens before it has started its network.
		_, errSocket := os.Stat(d.Socket)
		_, errNetwork := os.Stat(filepath.Join(dir, "run", "libvirt", "network", "machines.xml"))
		err := errors.Join(errSocket, errNetwork)
		if time.Now().After(deadline) {
			return true, err
		}
		return err == nil, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

//go:build linux

package vpn

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// wireGuardRunner is a fake systemd and program store for tests. It runs the real user-space WireGuard binary as a Type=notify unit
// would, waiting for READY=1.
type wireGuardRunner struct {
	*hosttest.Units
	path string
	cmd  *exec.Cmd
}

func (p *wireGuardRunner) Program(context.Context, string) (string, error) { return p.path, nil }

func (p *wireGuardRunner) Restart(ctx context.Context, name string) error {
	if err := p.terminate(); err != nil {
		return err
	}
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "/run/notify", Net: "unixgram"})
	if err != nil {
		return err
	}
	defer func() {
		l.Close()
		os.Remove("/run/notify")
	}()
	p.cmd = exec.Command(p.path, Link)
	p.cmd.Env = append(os.Environ(), "NOTIFY_SOCKET=/run/notify")
	p.cmd.Stderr = os.Stderr
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	if err := p.cmd.Start(); err != nil {
		return err
	}
	if err := l.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return err
	}
	b := make([]byte, 64)
	if n, err := l.Read(b); err != nil || string(b[:n]) != "READY=1" {
		return fmt.Errorf("notified of %q, %w", b[:n], err)
	}
	return p.Units.Restart(ctx, name)
}

func (p *wireGuardRunner) Stop(ctx context.Context, name string) error {
	if err := p.terminate(); err != nil {
		return err
	}
	return p.Units.Stop(ctx, name)
}

// terminate stops the program with SIGTERM, as systemd does, and checks that it exits cleanly.
func (p *wireGuardRunner) terminate() error {
	if p.cmd == nil {
		return nil
	}
	cmd := p.cmd
	p.cmd = nil
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("the program did not end cleanly: %w", err)
	}
	return nil
}

//go:build machine

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
)

const (
	// startTimeout and stopTimeout limit how long a daemon may take to start answering and to exit.
	startTimeout = 30 * time.Second
	stopTimeout  = 10 * time.Second
	pollInterval = 20 * time.Millisecond
)

// loopback is where everything listens.
var loopback = netip.MustParseAddr("127.0.0.1")

// copyProgram copies an installed program to a temporary directory and returns the copy's path. Debian confines some daemons to their own
// directories based on the executable's path, so only a copy can use the test's files.
func copyProgram(t *testing.T, name string) string {
	t.Helper()
	for _, dir := range []string{"/usr/sbin", "/usr/bin"} {
		from, err := os.Open(filepath.Join(dir, name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = from.Close() }()
		path := filepath.Join(t.TempDir(), name)
		to, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o700)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.Copy(to, from)
		if err := errors.Join(err, to.Close()); err != nil {
			t.Fatal(err)
		}
		return path
	}
	t.Fatalf("%s is not installed: make test-prerequisites installs it", name)
	return ""
}

// writeFile writes a file in dir and returns its path.
func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// daemon is a running third-party DNS server, such as NSD, Knot or BIND.
type daemon struct {
	name  string
	addr  netip.AddrPort
	log   *os.File
	ended chan error
}

// start runs a daemon until the test ends, and waits until it answers for the zones.
func start(t *testing.T, name string, addr netip.AddrPort, zones []string, argv ...string) *daemon {
	t.Helper()
	d := launch(t, name, addr, argv...)
	for _, origin := range zones {
		d.wait(t, func() error {
			_, err := serialOf(t.Context(), addr, origin)
			return err
		})
	}
	return d
}

// launch runs a daemon in the foreground until the test ends.
func launch(t *testing.T, name string, addr netip.AddrPort, argv ...string) *daemon {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	d := &daemon{name: name, addr: addr, log: log, ended: make(chan error, 1)}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		d.ended <- cmd.Wait()
		close(d.ended)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-d.ended:
		case <-time.After(stopTimeout):
			t.Errorf("%s did not end in %s", name, stopTimeout)
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // Kill any children left in its process group.
		if t.Failed() {
			t.Logf("%s said:\n%s", name, d.logTail())
		}
		_ = log.Close()
	})
	return d
}

// wait polls until check returns nil. It fails the test if the daemon exits or startTimeout passes first.
func (d *daemon) wait(t *testing.T, check func() error) {
	t.Helper()
	eventually(t, startTimeout, func() error {
		select {
		case err := <-d.ended:
			t.Fatalf("%s ended: %v\n%s", d.name, err, d.logTail())
		default:
		}
		return check()
	})
}

// logTail returns the last 60 lines of the daemon's output.
func (d *daemon) logTail() string {
	text, err := os.ReadFile(d.log.Name())
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(text, []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-60):], []byte("\n")))
}

// eventually polls until check returns nil, and fails the test after the timeout.
func eventually(t *testing.T, timeout time.Duration, check func() error) {
	t.Helper()
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	again := time.NewTicker(pollInterval)
	defer again.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-deadline.C:
			t.Fatalf("after %s: %v", timeout, err)
		case <-t.Context().Done():
			t.Fatal(err)
		case <-again.C:
		}
	}
}

// serialOf returns a zone's SOA serial from the server at addr, which must be authoritative for the zone.
func serialOf(ctx context.Context, addr netip.AddrPort, origin string) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	m := new(dns.Msg)
	m.SetQuestion(origin, dns.TypeSOA)
	m.RecursionDesired = false
	answer, err := dns.ExchangeContext(ctx, m, addr.String())
	switch {
	case err != nil:
		return 0, err
	case answer.Rcode != dns.RcodeSuccess || !answer.Authoritative || len(answer.Answer) == 0:
		return 0, fmt.Errorf("%s at %s: %s, %d records", origin, addr, dns.RcodeToString[answer.Rcode], len(answer.Answer))
	}
	soa, ok := answer.Answer[0].(*dns.SOA)
	if !ok {
		return 0, fmt.Errorf("%s at %s: %s", origin, addr, answer.Answer[0])
	}
	return soa.Serial, nil
}

// runTool runs a command and returns its combined output.
func runTool(t *testing.T, name string, args ...string) (string, error) {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatalf("%s is not installed: make test-prerequisites installs it", name)
	}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, path, args...).CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return string(out), nil
}

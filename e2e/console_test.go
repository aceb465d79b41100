//go:build machine

package e2e

import (
	"cmp"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/issuertest"
)

// TestConsole runs the browser tests in console/ against a real server, a real issuer and local machines. CONSOLE_SUITE selects
// another project of console/playwright.config.ts.
func TestConsole(t *testing.T) {
	t.Parallel()
	suite := "tests"
	if testing.Short() {
		suite = "short"
	}
	consoleSuite(t, cmp.Or(os.Getenv("CONSOLE_SUITE"), suite))
}

func consoleSuite(t *testing.T, suite string) {
	issuer := issuertest.Start(t)
	flags := []string{"--oidc-issuer", issuer.URL, "--oidc-client-id", issuertest.ClientID}
	if suite == "pictures" { // Every picture shows the cluster's name.
		flags = append(flags, "--name", "staging")
	}
	startDev(t, flags...).browse(t, issuer.URL, "--project", suite)
}

// browse runs Playwright with arguments against the cluster's console. The issuer's URL may be empty.
func (d *dev) browse(t *testing.T, issuer string, args ...string) {
	api := d.api(1)
	npm := func(t *testing.T, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "npm", append([]string{"--no-update-notifier"}, args...)...)
		out := t.Output()
		cmd.Dir, cmd.Stdout, cmd.Stderr = "console", out, out
		cmd.Env = append(d.env(), "CONSOLE_URL=https://"+api+"/", "ISSUER_URL="+issuer)
		if err := cmd.Run(); err != nil {
			t.Fatalf("npm %s: %v", strings.Join(args, " "), err)
		}
	}
	npm(t, "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	npm(t, "run", "lint")
	t.Run("browser", func(t *testing.T) {
		// Chromium aborts its requests when the host's interfaces change, as they do whenever any test starts a machine.
		isolateNetwork(t, append(strings.Fields(strings.TrimPrefix(issuer, "http://")), api)...)
		npm(t, append([]string{"test", "--"}, args...)...)
	})
}

// isolateNetwork moves the test's goroutine, and the programs that it starts, into a network namespace from which only the given
// loopback addresses can be reached.
func isolateNetwork(t *testing.T, addresses ...string) {
	runtime.LockOSThread() // Never unlocked, so the thread ends with the goroutine.
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	output(t, "ip", "link", "set", "lo", "up")
	for _, address := range addresses {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		go func() {
			for inside, err := listener.Accept(); err == nil; inside, err = listener.Accept() {
				go relayToHost(inside, address)
			}
		}()
	}
}

func relayToHost(inside net.Conn, address string) {
	defer inside.Close()
	outside, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer outside.Close()
		_, _ = io.Copy(outside, inside)
	}()
	_, _ = io.Copy(inside, outside)
}

//go:build machine

package machines

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// A commandCheck is a shell command and the output that it must print on the machine.
type commandCheck struct{ command, want string }

// checkMachineWorks waits until the machine vm-1 is proven, runs the checks on it, and tests its SSH access and firewall from the host.
func checkMachineWorks(d *harness.Cluster, address string, checks []commandCheck) {
	d.T.Helper()
	d.Eventually("the machine is ready", 30*time.Minute, func() error {
		_, err := d.TryCLI("wait", "pool/vm", "--timeout", "1m")
		return err
	})
	d.Eventually("every proof passes", 5*time.Minute, func() error {
		out, err := d.TryCLI("verify", "vm")
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	for _, h := range checks {
		d.Eventually(h.command, 2*time.Minute, func() error {
			if out, err := d.TryCLI("exec", "vm-1", "--", "sh", "-c", h.command); strings.TrimSpace(out) != h.want {
				return fmt.Errorf("it prints %q, want %q: %v", out, h.want, err)
			}
			return nil
		})
	}
	if got := d.CLI("ssh", "ops@vm-1", "--", "sudo -n id -un"); got != "root\n" {
		d.T.Errorf("over SSH with a certificate: %q, want root", got)
	}
	// Nothing listens on either port. A connection is therefore refused if the firewall allows the port, and times out otherwise.
	for port, open := range map[string]bool{"8080": true, "8081": false} {
		_, err := net.DialTimeout("tcp", net.JoinHostPort(address, port), 5*time.Second)
		refused := errors.Is(err, syscall.ECONNREFUSED)
		closedWithoutTimeout := !open && !os.IsTimeout(err)
		if refused != open || closedWithoutTimeout {
			d.T.Errorf("port %s: %v, want open %v", port, err, open)
		}
	}
}

// logMachineOnFailure logs the status, the proofs and the agent's journal of vm-1 if the test has failed.
func logMachineOnFailure(d *harness.Cluster) {
	if !d.T.Failed() {
		return
	}
	for _, command := range []string{"why vm-1", "verify vm", "exec vm-1 -- journalctl -n100 -u provisionr-agent"} {
		out, err := d.TryCLI(strings.Fields(command)...)
		d.T.Logf("provisionr %s: %v\n%s", command, err, out)
	}
}

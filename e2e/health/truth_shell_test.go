//go:build machine

package health

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
)

// caseFunctions defines the shell functions that the scripts of TestTruth's cases call. poison makes a test service fail, and cure
// reverses that. The scripts can also use $self and $address, the DNS name and IP address of the machine under test.
const caseFunctions = `
export DEBIAN_FRONTEND=noninteractive
save() { tar -cPf /root/saved.tar "$@"; }
restore() { tar -xPf /root/saved.tar; }
prepend() { save $1; printf '%s\n' "$2" "$(cat $1)" >$1; }
filter() { nft "add table inet foreign; add chain inet foreign c { type filter hook $1 priority -5; }; add rule inet foreign c $2"; }
unfilter() { nft delete table inet foreign; }
connects() { timeout 1 bash -c "exec 3<>/dev/tcp/$1/$2"; }
state() { systemctl show --value -p SubState $1; }
poison() { touch /run/poison-$1; }
cure() { rm /run/poison-$1; systemctl reset-failed $1; systemctl restart $1; }
`

// shell is a root shell on a machine that does not depend on the agent. It stays open, because a login takes an emulated machine seconds.
type shell struct {
	in  io.Writer
	out *os.File
}

// openShell enters a container's namespaces, or logs in to a virtual machine.
func (l *truthPool) openShell(m harness.Machine) *shell {
	cmd := exec.CommandContext(l.T.Context(), harness.Binary("provisionr"), "ssh", "ops@"+m.Spec.Slot, "--", "sudo sh")
	cmd.Env = l.Env()
	if !l.virtual {
		cmd = exec.CommandContext(l.T.Context(), "nsenter", "--all", "--target", strconv.Itoa(harness.InitPID(l.T, m.Metadata.Name)), "sh")
		cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"}
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		l.T.Fatal(err)
	}
	out, w, err := os.Pipe()
	if err != nil {
		l.T.Fatal(err)
	}
	defer w.Close()
	cmd.Stdout, cmd.Stderr = w, w
	if err := cmd.Start(); err != nil {
		l.T.Fatal(err)
	}
	l.T.Cleanup(func() {
		_ = cmd.Wait() // The test's context has killed it.
		out.Close()
	})
	fmt.Fprintf(in, "self=%s address=%s\n%s", l.subject.Spec.Fqdn, l.subject.Status.Address, caseFunctions)
	return &shell{in, out}
}

// run runs a script in the shell. If one of its commands fails, run returns an error with the script's output.
func (s *shell) run(script string) error {
	const exitMarker = "the script has exited with "
	// Using up a disk's inodes takes an emulated machine up to four minutes.
	if err := s.out.SetReadDeadline(time.Now().Add(10 * time.Minute)); err != nil {
		return err
	}
	fmt.Fprintf(s.in, "(set -e; %s) </dev/null 2>&1; echo %s$?\n", script, exitMarker)
	var printed strings.Builder
	lines := bufio.NewScanner(s.out)
	for lines.Scan() {
		fmt.Fprintln(&printed, lines.Text())
		if _, code, done := strings.Cut(lines.Text(), exitMarker); code == "0" {
			return nil
		} else if done {
			return errors.New(printed.String())
		}
	}
	return fmt.Errorf("the shell has ended: %v\n%s", lines.Err(), &printed)
}

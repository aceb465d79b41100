//go:build machine

package guests

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test/model"
)

// hostNetwork names the environment variable that passes the path of the host's network namespace to the re-executed test process.
const hostNetwork = "PROVISIONR_TEST_HOST_NETWORK"

// TestMain runs the tests in a new network namespace, which has no link to any other.
func TestMain(m *testing.M) {
	if os.Getenv(hostNetwork) != "" {
		os.Exit(m.Run())
	}
	if err := rerunInNamespace(); err != nil {
		fmt.Fprintln(os.Stderr, "the tests in their network namespace:", err)
		os.Exit(1)
	}
}

func rerunInNamespace() error {
	// The first image and the model of the fake EC2 may need downloads.
	if _, err := debianDisk(); err != nil {
		return err
	}
	if _, err := model.Load(); err != nil {
		return err
	}
	runtime.LockOSThread() // Pdeathsig is sent when the thread ends.
	cmd := exec.Command(os.Args[0], os.Args[1:]...)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=/proc/%d/ns/net", hostNetwork, os.Getpid()))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

// commandInHostNetwork returns a command that runs in the host's network, so that it can download packages.
func commandInHostNetwork(name string, args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + os.Getenv(hostNetwork), name}, args...)...)
}

// runProgram runs a program in the namespace and returns its standard output without the space around it.
func runProgram(name string, args ...string) (string, error) {
	return outputOf(exec.Command(name, args...))
}

func outputOf(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

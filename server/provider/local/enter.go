//go:build machine

package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/provider/local/container"
)

// Enter runs a command as root inside a running machine, for machine tests. It returns the combined stdout and stderr, at most 1 MiB.
// The command joins the machine's user namespace and has no more capabilities than the machine's init. If the command fails, the error
// is an *exec.ExitError.
func (p *Provider) Enter(ctx context.Context, machineID string, command ...string) ([]byte, error) {
	init, alive, err := p.readState(machineID)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if !alive {
		return nil, errs.New(errs.NotFound, "machine %s is not running", machineID)
	}
	group, err := p.machineCgroup(machineID)
	if err != nil {
		return nil, err
	}
	aux, err := os.Open(group.aux())
	if err != nil {
		return nil, err
	}
	defer func() { _ = aux.Close() }() // only read
	// Joining a user namespace gives all capabilities in it, and a new bounding set: setpriv reduces it again.
	reduced := []string{"/usr/bin/setpriv", "--bounding-set=" + container.BoundingSet(), "--inh-caps=-all", "--"}
	cmd := exec.CommandContext(ctx, "nsenter", NsenterArgs(init.PID, append(reduced, command...)...)...)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "TERM=dumb", "LC_ALL=C.UTF-8"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, UseCgroupFD: true, CgroupFD: int(aux.Fd())}
	// The command is a child process, so kill the whole process group.
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	out := &limitedBuffer{limit: outputLimit}
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	return out.buf.Bytes(), err
}

// NsenterArgs returns the arguments with which nsenter runs a command as root in the namespaces of a machine's init.
//
// A shell forks into the PID namespace in place of nsenter. A shutdown suspends every process of the machine before it kills them. nsenter
// would then suspend itself too, and its unreaped child would block the shutdown forever.
func NsenterArgs(initPID int, command ...string) []string {
	return append([]string{"--target=" + strconv.Itoa(initPID), "--user", "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup",
		"--setuid=0", "--setgid=0", "--no-fork", "--", "/bin/sh", "-c", `"$@"; exit $?`, "sh"}, command...)
}

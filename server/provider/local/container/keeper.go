//go:build linux

package container

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/server/provider/host/process"
)

// keeper is the host process that supervises one container: it boots the machine and handles its reboots. Once prepared, it needs
// neither the server nor the host's file systems.
type keeper struct {
	spec Spec
	self process.Process
	// dir is the machine's directory, group its cgroup, null the host's /dev/null.
	dir, group *os.Root
	null       *os.File
}

// outer is the keeper's main function. It runs as the host's root in its own mount namespace, in the machine's cgroup. It reports on
// the result pipe whether init was executed, and returns when the machine is off.
func outer(input io.Reader, result *os.File) error {
	unix.CloseOnExec(int(result.Fd()))
	k := &keeper{}
	err := k.prepare(input)
	var init *innerProcess
	if err == nil {
		init, err = k.boot()
	}
	if err != nil {
		_, _ = fmt.Fprintln(result, err) // if the server has died, its successor reads the record
		return err
	}
	_, _ = fmt.Fprintln(result, started)
	_ = result.Close()
	return k.supervise(init)
}

// prepare sets up the mounts shared by all boots and detaches from the host's file systems.
func (k *keeper) prepare(input io.Reader) error {
	if err := json.NewDecoder(input).Decode(&k.spec); err != nil {
		return fmt.Errorf("cannot read specification: %w", err)
	}
	unix.Umask(0)
	// Root in the machine cannot raise a hard limit, so set systemd's usual limit here (systemd.exec(5), LimitNOFILE). If the host is
	// itself a container without CAP_SYS_RESOURCE, the machine inherits the host's limit.
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1024, Max: 524288}); err != nil && !errors.Is(err, unix.EPERM) {
		return fmt.Errorf("cannot set limit of open files: %w", err)
	}
	var err error
	if k.self, err = process.Find(os.Getpid()); err != nil {
		return err
	}
	if k.dir, err = os.OpenRoot(k.spec.Dir); err != nil {
		return err
	}
	if k.group, err = os.OpenRoot(k.spec.Group); err != nil {
		return err
	}
	if k.null, err = os.OpenFile(os.DevNull, os.O_RDWR, 0); err != nil {
		return err
	}
	if err := mountRoot(k.spec); err != nil {
		return err
	}
	if err := mountDev(k.spec.IDBase); err != nil {
		return fmt.Errorf("cannot make /dev: %w", err)
	}
	if err := leaveHost(); err != nil {
		return fmt.Errorf("cannot leave the host's file systems: %w", err)
	}
	return nil
}

// leaveHost pivots the keeper's root to the staging directory, so that the machine does not keep the host's file systems busy. It
// retains /proc and /sys, because root in the machine may mount its own only if the host's are fully visible (user_namespaces(7)). It
// also retains the host's libraries, in case this binary is dynamically linked.
func leaveHost() error {
	for _, dir := range []string{"/proc", "/sys", "/lib", "/lib64"} {
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.Mkdir(stageDir+dir, 0o555); err != nil {
			return err
		}
		if err := unix.Mount(dir, stageDir+dir, "", unix.MS_BIND, ""); err != nil {
			return err
		}
	}
	if err := os.Chdir(stageDir); err != nil {
		return err
	}
	// pivot_root(2): with "." for both arguments, the old root ends up on top of the new one.
	if err := unix.PivotRoot(".", "."); err != nil {
		return err
	}
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return err
	}
	return os.Chdir("/")
}

// boot starts init and returns when it was executed.
func (k *keeper) boot() (*innerProcess, error) {
	// A server may be protected from the out-of-memory killer, as the keeper is; the machine must not inherit that.
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("0"), 0); err != nil {
		return nil, err
	}
	payload, err := k.delegate()
	if err != nil {
		return nil, fmt.Errorf("cannot make cgroup: %w", err)
	}
	defer func() { _ = payload.Close() }() // only read
	child, err := startInner(k.spec, payload, k.null)
	if err != nil {
		return nil, fmt.Errorf("cannot make namespaces: %w", err)
	}
	// The inner helper waits for the specification. If this process dies first, it reads EOF and exits.
	if err := connect(k.spec.Link, child.cmd.Process.Pid); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot connect the machine: %w", err), child.kill())
	}
	init, err := process.Find(child.cmd.Process.Pid)
	if err != nil {
		return nil, errors.Join(err, child.kill())
	}
	if err := writeRecord(k.dir, k.state(init)); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot record init: %w", err), child.kill())
	}
	if err := child.sendSpec(k.spec); err != nil {
		// A machine whose init cannot be executed stays off. If it has booted before, its record allows another try.
		off := k.state(init)
		off.On = false
		return nil, errors.Join(err, writeRecord(k.dir, off))
	}
	// The cloud-init seed has been written, so later boots do not need it and the machine can be recorded as restartable.
	k.spec.Seed = nil
	if err := writeRecord(k.dir, k.state(init)); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot record init: %w", err), child.kill())
	}
	// Protect the keeper from the out-of-memory killer. A host that is itself a container may not allow that.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-900"), 0)
	debug.FreeOSMemory()
	return child, nil
}

// state returns the record of a machine that is booting or running. During the first boot, before the seed is written, it records only
// init. Afterwards the record says On, even during reboots, so that the server restarts the machine after a crash.
func (k *keeper) state(init process.Process) State {
	if k.spec.Seed != nil {
		return State{Process: init}
	}
	return State{Process: init, Keeper: k.self, Lower: k.spec.Lower, On: true}
}

// supervise waits for init to exit, and boots the machine again after a reboot. In a PID namespace reboot(2) ends init with SIGHUP for a
// restart and with SIGINT for a power-off.
func (k *keeper) supervise(init *innerProcess) error {
	for {
		_ = init.cmd.Wait() // the exit status is read below
		ended := "it was powered off"
		status, _ := init.cmd.ProcessState.Sys().(syscall.WaitStatus)
		switch {
		case status.Signaled() && status.Signal() == unix.SIGHUP:
			next, err := k.boot()
			if err == nil {
				init = next
				continue
			}
			ended = "it cannot boot again: " + err.Error()
		case !status.Signaled() || status.Signal() != unix.SIGINT:
			ended = "its init has ended: " + init.cmd.ProcessState.String()
		}
		fmt.Fprintln(os.Stderr, ended)
		state := State{Keeper: k.self, Lower: k.spec.Lower, Ended: ended}
		return writeRecord(k.dir, state)
	}
}

// delegate recreates the cgroup of the machine's processes, discarding any state of an earlier boot, and delegates it to the
// container's root.
func (k *keeper) delegate() (*os.File, error) {
	if err := k.removeCgroup(Payload); err != nil {
		return nil, err
	}
	if err := k.group.Mkdir(Payload, 0o755); err != nil {
		return nil, err
	}
	for _, name := range []string{"", "/cgroup.procs", "/cgroup.subtree_control", "/cgroup.threads"} {
		if err := k.group.Chown(Payload+name, k.spec.IDBase, k.spec.IDBase); err != nil {
			return nil, err
		}
	}
	// The machine cannot see the limits above its own root, so they are repeated there for programs and templates that size themselves.
	for _, name := range []string{"cpu.max", "memory.max"} {
		if limit, err := k.group.ReadFile(name); err == nil {
			_ = k.group.WriteFile(Payload+"/"+name, limit, 0) // The limit applies even without the copy.
		}
	}
	return k.group.Open(Payload)
}

// removeCgroup removes a cgroup tree, retrying while its last processes exit.
func (k *keeper) removeCgroup(name string) error {
	entries, err := fs.ReadDir(k.group.FS(), name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, k.removeCgroup(name+"/"+e.Name()))
		}
	}
	if err != nil {
		return err
	}
	for tries := 0; ; tries++ {
		if err = k.group.Remove(name); !errors.Is(err, unix.EBUSY) || tries == 100 {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

package supervisor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
)

// killInterval is how often SIGKILL is repeated, for processes that were forked meanwhile.
const killInterval = 50 * time.Millisecond

// Stream runs a command and returns its exit code, like [host.Processes.Stream]. On a timeout or cancellation, it kills all descendants
// of this process. It ignores the errors of the writers.
func (t Tree) Stream(ctx context.Context, c host.Command, stdout, stderr io.Writer) (int, error) {
	// Survive SIGPIPE when the agent stops reading. Catch the signal instead of ignoring it, because the command would inherit the
	// latter.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("cannot adopt the processes of %s: %w", c.Path, err)
	}
	// Continue without a scope if systemd fails, because an operator needs commands most on such a broken machine.
	if err := t.Systemd.Enter(ctx, t.Scope, Grace); err != nil && ctx.Err() == nil {
		fmt.Fprintf(stderr, "provisionr-agent: what this command leaves running will end with the agent: %v\n", err)
	}
	t.Systemd.Close()
	cmd, err := c.Prepare(context.WithoutCancel(ctx))
	if err != nil {
		return 0, err
	}
	out, err := newOutput(stdout, stderr)
	if err != nil {
		return 0, fmt.Errorf("cannot run %s: %w", c.Path, err)
	}
	defer out.finish()
	cmd.Stdout, cmd.Stderr = out.pipes[0].w, out.pipes[1].w
	if err = ctx.Err(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, fmt.Errorf("cannot run %s: %w", c.Path, err)
	}
	exit, empty := make(chan int, 1), make(chan struct{})
	go reap(cmd.Process.Pid, exit, empty)
	select {
	case code := <-exit:
		return code, nil
	case <-ctx.Done():
		err = fmt.Errorf("cannot finish %s: %w", c.Path, ctx.Err())
	case <-time.After(c.Limit()):
		err = fmt.Errorf("cannot finish %s within %s: killed with all its processes", c.Path, c.Limit())
	}
	killAll(empty)
	return 0, err
}

// reap waits for all children. It sends the exit code of the process mainPID, and closes empty when no descendant is left.
func reap(mainPID int, exit chan<- int, empty chan<- struct{}) {
	defer close(empty)
	for {
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &status, syscall.WALL, nil); {
		case errors.Is(err, syscall.ECHILD):
			return
		case pid == mainPID:
			exit <- host.ExitCode(status)
			mainPID = 0 // The number may be used again.
		}
	}
}

// killAll sends SIGTERM to all descendants, and SIGKILL after Grace, and returns when all are gone. It keeps waiting for a process that
// is stuck in the kernel, so that the command is not retried while that process exists.
func killAll(empty <-chan struct{}) {
	// A stopped process handles SIGTERM only once it continues.
	signalAll(syscall.SIGTERM, syscall.SIGCONT)
	for wait := Grace; ; wait = killInterval {
		select {
		case <-empty:
			return
		case <-time.After(wait):
			signalAll(syscall.SIGKILL)
		}
	}
}

// signalAll signals parents before their children, so that a shell does not go on to its next command.
func signalAll(signals ...syscall.Signal) {
	children := childrenByParent()
	for queue := children[os.Getpid()]; len(queue) > 0; queue = queue[1:] {
		for _, s := range signals {
			_ = syscall.Kill(queue[0], s) // It may have ended.
		}
		queue = append(queue, children[queue[0]]...)
	}
}

func childrenByParent() map[int][]int {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// "PID (NAME) STATE PARENT ...", where NAME may contain anything (proc_pid_stat(5)).
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat")
		if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 {
			parent, _ := strconv.Atoi(string(fields[1]))
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}

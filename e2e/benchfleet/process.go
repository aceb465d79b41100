//go:build linux

package main

import (
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// childArgument is the argument with which the benchmark re-executes itself as a child process. The child serves two net/rpc services
// on stdin and stdout: Agents (simulated machines) and Bare (the baseline gRPC server).
const childArgument = "child"

// process is a running program, which dies with this one.
type process struct{ cmd *exec.Cmd }

func start(cmd *exec.Cmd) (process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return process{cmd}, cmd.Start()
}

// kill kills the process and waits for it. It is safe to call more than once.
func (p process) kill() { _, _ = p.cmd.Process.Kill(), p.cmd.Wait() }

// cpu returns the time that the process has used, or 0 if it has ended. Its clock is exact, while /proc counts in 10 ms.
func (p process) cpu() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^p.cmd.Process.Pid<<3|2), &t) // The ID is that of clock_getcpuclockid(3).
	return time.Duration(t.Nano())
}

// alive returns an error if the process has ended, because its figures would then be 0.
func (p process) alive() error {
	if p.memoryKiB("VmRSS") == 0 {
		return fmt.Errorf("process %d has ended", p.cmd.Process.Pid)
	}
	return nil
}

// memoryKiB returns a memory field of /proc/PID/status, such as VmHWM, or 0 if the process has ended.
func (p process) memoryKiB(name string) float64 {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(p.cmd.Process.Pid) + "/status")
	value, _ := valueOf(string(status), name+":")
	return value
}

// valueOf finds the first line of text that begins with word, and parses the number that follows. For "VmRSS: 512 kB" and "VmRSS:" it
// returns 512.
func valueOf(text, word string) (value float64, found bool) {
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == word {
			value, err := strconv.ParseFloat(fields[1], 64)
			return value, err == nil
		}
	}
	return 0, false
}

// child is another process of this program.
type child struct {
	process
	*rpc.Client
}

type pipes struct {
	io.Reader
	io.WriteCloser
}

// startChild starts a child with a niceness and further variables in its environment.
func startChild(nice int, env ...string) (*child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("nice", "-n", strconv.Itoa(nice), self, childArgument)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p, err := start(cmd)
	if err != nil {
		return nil, err
	}
	return &child{p, rpc.NewClient(pipes{out, in})}, nil
}

func serveParent() {
	server := rpc.NewServer()
	// Register cannot fail, because both types have methods with the signature that net/rpc requires.
	_, _ = server.Register(&Agents{cpu: make(processor, 1), machines: map[string]*machine{}}), server.Register(&Bare{})
	server.ServeConn(pipes{os.Stdin, os.Stdout})
}

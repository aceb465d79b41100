//go:build linux

package container

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// started is the keeper's report of success. Any other text is an error message.
const started = "started"

// Start starts the keeper, the host process that boots and supervises the container, and waits until /sbin/init has been executed. aux
// is the open cgroup2 directory for the keeper. The keeper and the machine write their early output to console.
//
// If Start fails, the caller must kill any processes that remain in the machine's cgroups. If ctx ends first, the keeper is killed, and
// [Record] shows whether the machine started.
func Start(ctx context.Context, spec Spec, aux, console *os.File) error {
	input, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	resultR, resultW, err := os.Pipe()
	if err != nil {
		return err
	}
	defer func() { _ = resultR.Close() }() // only read
	cmd := exec.Command("/proc/self/exe", Command, "outer")
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Dir = "/"
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout, cmd.Stderr = console, console
	cmd.ExtraFiles = []*os.File{resultW}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		// Use a new session, so that signals from the server's terminal do not reach the machine.
		Setsid:       true,
		Unshareflags: syscall.CLONE_NEWNS, // os/exec makes it private
		UseCgroupFD:  true,
		CgroupFD:     int(aux.Fd()),
	}
	err = cmd.Start()
	_ = resultW.Close() // the keeper has its own copy
	if err != nil {
		return fmt.Errorf("cannot start container: %w", err)
	}
	// Reap the keeper if it exits. It may outlive this process.
	go func() { _ = cmd.Wait() }()
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	text, err := io.ReadAll(io.LimitReader(resultR, 4096))
	if report := strings.TrimSpace(string(text)); report == started && stop() {
		return nil
	} else if report != "" && report != started {
		return fmt.Errorf("cannot start container: %s", report)
	}
	stop()
	return fmt.Errorf("cannot start container: %w", errors.Join(errors.New("its keeper has ended"), err, ctx.Err()))
}

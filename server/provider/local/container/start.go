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

// Start runs the keeper in the cgroup of aux (an open cgroup2 directory) and waits until /sbin/init was executed. The keeper and
// the machine write their early console to console. When Start fails, processes may be left in the machine's cgroups: the caller
// kills them. If ctx ends first, the keeper is killed; the record shows whether the machine started.
func Start(ctx context.Context, spec Spec, aux, console *os.File) error {
	input, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	answer, result, err := os.Pipe()
	if err != nil {
		return err
	}
	defer func() { _ = answer.Close() }() // only read
	cmd := exec.Command("/proc/self/exe", Command, "outer")
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Dir = "/"
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout, cmd.Stderr = console, console
	cmd.ExtraFiles = []*os.File{result}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		// A session of its own: no signal of the server's terminal reaches the machine.
		Setsid:       true,
		Unshareflags: syscall.CLONE_NEWNS, // os/exec makes it private
		UseCgroupFD:  true,
		CgroupFD:     int(aux.Fd()),
	}
	err = cmd.Start()
	_ = result.Close() // the keeper has its own copy
	if err != nil {
		return fmt.Errorf("cannot start container: %w", err)
	}
	// Reap the keeper if it exits. It may outlive this process.
	go func() { _ = cmd.Wait() }()
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	text, err := io.ReadAll(io.LimitReader(answer, 4096))
	if said := strings.TrimSpace(string(text)); said == started && stop() {
		return nil
	} else if said != "" && said != started {
		return fmt.Errorf("cannot start container: %s", said)
	}
	stop()
	return fmt.Errorf("cannot start container: %w", errors.Join(errors.New("its keeper has ended"), err, ctx.Err()))
}

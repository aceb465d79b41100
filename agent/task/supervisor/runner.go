package supervisor

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/host"
)

// The arguments with which the agent's program is started as a supervisor.
const (
	// ExecArgument tells the program to call [ServeExec].
	ExecArgument = "supervise-exec"
	// TaskArgument tells the program to run the job that [Runner.Detach] passes.
	TaskArgument = "supervise-task"
)

// cancelTimeout bounds the wait for a supervisor that was told to end its command.
const cancelTimeout = Grace + 5*time.Second

// Runner runs each command under a supervisor: a second process of the agent's binary, which can kill all of the command's processes.
// It passes the command and its environment on standard input, because they may contain secrets.
type Runner struct {
	// Root is the root directory of the agent's files.
	Root string
}

// request and response are the messages between Stream and ServeExec.
type request struct {
	Command host.Command
	Input   []byte
}

type response struct {
	Exit  int
	Error string
}

func (r Runner) command(ctx context.Context, argument string, channel *os.File) *exec.Cmd {
	// This path works even after an upgrade has replaced the file.
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "-root", r.Root, argument)
	cmd.Args[0] = "provisionr-supervisor"
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{channel}, &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// Channel returns, in a supervisor, the file that connects it to the agent.
func Channel() *os.File {
	const firstExtraFD = 3
	syscall.CloseOnExec(firstExtraFD)
	return os.NewFile(firstExtraFD, "channel")
}

// Detach starts a supervisor that outlives the agent, with a job on its standard input.
func (r Runner) Detach(job []byte, channel *os.File) error {
	cmd := r.command(context.Background(), TaskArgument, channel)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(job), os.Stderr
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot start a supervisor: %w", err)
	}
	go cmd.Wait() // It reports through its files.
	return nil
}

// Stream is like [host.Processes.Stream], but ends all processes of the command, also if the agent dies.
func (r Runner) Stream(ctx context.Context, c host.Command, stdout, stderr io.Writer) (exit int, err error) {
	req := request{Command: c}
	if req.Command.Stdin = nil; c.Stdin != nil {
		if req.Input, err = io.ReadAll(c.Stdin); err != nil {
			return 0, fmt.Errorf("cannot read the input of %s: %w", c.Path, err)
		}
	}
	responses, channel, err := os.Pipe()
	if err != nil {
		return 0, fmt.Errorf("cannot start a supervisor: %w", err)
	}
	defer responses.Close()
	cmd := r.command(ctx, ExecArgument, channel)
	requests, err := cmd.StdinPipe()
	if err == nil {
		cmd.Stdout, cmd.Stderr, cmd.Cancel = stdout, stderr, requests.Close
		err = cmd.Start()
	}
	if err = errors.Join(err, channel.Close()); err != nil {
		return 0, fmt.Errorf("cannot start a supervisor: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- errors.Join(json.NewEncoder(requests).Encode(req), cmd.Wait()) }()
	select {
	case err = <-ended:
	case <-ctx.Done():
		select {
		case <-ended:
		case <-time.After(cancelTimeout):
		}
	}
	var res response
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("cannot finish %s: %w", c.Path, ctx.Err())
	case json.NewDecoder(responses).Decode(&res) != nil:
		return 0, fmt.Errorf("cannot finish %s, which may still be running: its supervisor ended: %w", c.Path, err)
	case res.Error != "":
		return 0, errors.New(res.Error)
	}
	return res.Exit, nil
}

// ServeExec is the supervisor of [Runner.Stream]. The end of its standard input cancels the command.
func ServeExec(ctx context.Context, systemd *host.Systemd) error {
	channel := Channel()
	var req request
	if err := json.NewDecoder(os.Stdin).Decode(&req); err != nil {
		return fmt.Errorf("cannot read the command: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	req.Command.Stdin = bytes.NewReader(req.Input)
	tree := Tree{Scope: "provisionr-exec-" + rand.Text()[:8] + ".scope", Systemd: systemd}
	exit, err := tree.Stream(ctx, req.Command, os.Stdout, os.Stderr)
	res := response{Exit: exit}
	if err != nil {
		res.Error = err.Error()
	}
	return json.NewEncoder(channel).Encode(res)
}

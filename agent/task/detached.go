package task

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/task/supervisor"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// channelDir contains a named pipe for each supervisor, which keeps it open while it runs. Writing a byte to it cancels the
	// command.
	channelDir = "/run/provisionr-agent/supervisors"
	// watchInterval is how soon a cancellation is passed on.
	watchInterval = 100 * time.Millisecond
)

// A detacher is a Runner that can hand a task to a supervisor: a separate process that runs Supervise, and survives a restart of the
// agent.
type detacher interface {
	Detach(job []byte, channel *os.File) error
}

func scope(id string) string { return "provisionr-task-" + id + ".scope" }

// Supervise is the main function of a supervisor process. It reads a task from standard input, runs its command and stores the result.
// If ctx ends, as it does when the machine shuts down, it stores nothing, and the result is later reported as unknown.
func Supervise(ctx context.Context, h *host.Host, systemd *host.Systemd) error {
	channel, task := supervisor.Channel(), &agentv1.Task{}
	if err := protodelim.UnmarshalFrom(bufio.NewReader(os.Stdin), task); err != nil {
		return fmt.Errorf("cannot read the task: %w", err)
	}
	command, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = channel.Read(make([]byte, 1))
		cancel()
	}()
	files := store{h}
	result := files.run(command, supervisor.Tree{Scope: scope(task.GetId()), Systemd: systemd}, task)
	if ctx.Err() != nil {
		return nil
	}
	return files.finish(task.GetId(), result)
}

// detach starts the supervisor of a task.
func (t *Tasks) detach(d detacher, task *agentv1.Task) error {
	job, err := proto.Marshal(task)
	if err != nil {
		return err
	}
	path := t.path(channelDir, task.GetId())
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), syscall.Mkfifo(path, 0o600)); err != nil {
		return fmt.Errorf("cannot make %s: %w", path, err)
	}
	channel, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer channel.Close()
	return d.Detach(protowire.AppendBytes(nil, job), channel)
}

// watch waits until a task's supervisor exits or the agent shuts down. If the supervisor left no result, watch stops the command's
// processes and records the result as unknown.
func (t *Tasks) watch(ctx context.Context, id string) error {
	path := t.path(channelDir, id)
	if err := t.awaitSupervisor(ctx, path); err != nil || t.lifetime.Err() != nil {
		return err
	}
	defer os.Remove(path)
	if !t.unfinished(id) {
		return nil
	}
	result := &agentv1.TaskResult{State: Unknown, Logged: true, Error: "the machine restarted while the command was running, or its supervisor was killed"}
	unit, err := t.host.Units.Unit(t.lifetime, scope(id))
	if err == nil && (unit.Runs() || unit.Changing()) {
		err = t.host.Units.Stop(t.lifetime, scope(id))
	}
	if t.lifetime.Err() != nil {
		return nil
	}
	if err != nil {
		result.Error += "; the command may still be running: " + err.Error()
	}
	return t.finish(id, result)
}

// awaitSupervisor waits until a pipe has no reader or the agent shuts down. The end of ctx is passed on as a cancellation.
func (t *Tasks) awaitSupervisor(ctx context.Context, path string) error {
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENXIO) || errors.Is(err, unix.ENOENT) {
		return nil
	} else if err != nil {
		return fmt.Errorf("cannot open %s: %w", path, err)
	}
	defer unix.Close(fd)
	for {
		// Check ctx first: a shutdown also ends ctx, and must not be mistaken for a cancellation.
		cancelled := ctx.Err() != nil
		if t.lifetime.Err() != nil {
			return nil
		}
		if cancelled {
			_, _ = unix.Write(fd, []byte{0}) // It fails if the supervisor has ended or the pipe is full.
		}
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, int(watchInterval.Milliseconds())); n > 0 {
			return nil
		}
	}
}

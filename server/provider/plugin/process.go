package plugin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/provisionr/provisionr/internal/linux"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// timing contains the timeouts and intervals for supervising a plugin. Tests shorten them.
type timing struct {
	// startTimeout bounds the time until Open has answered.
	startTimeout time.Duration
	// checkInterval is the pause between health checks, and checkTimeout bounds each check.
	checkInterval, checkTimeout time.Duration
	// The pause before a restart doubles from firstPause up to longestPause. It is reset when a process has run for longer than
	// longestPause.
	firstPause, longestPause time.Duration
}

var defaultTiming = timing{
	startTimeout:  15 * time.Second,
	checkInterval: 10 * time.Second,
	checkTimeout:  30 * time.Second,
	firstPause:    250 * time.Millisecond,
	longestPause:  time.Minute,
}

const (
	// reapTimeout bounds the wait for a killed plugin. go-plugin waits for its pipes, which a daemon started by the plugin may keep open.
	reapTimeout = 5 * time.Second
	// maxLine is where a line of a plugin's output is split, in bytes.
	maxLine = 4096
)

// program describes how to start the plugin for one Provider object.
type program struct {
	name, path string
	request    *memberv1.OpenRequest
	log        *slog.Logger
	timing     timing
}

// process is one run of a program.
type process struct {
	connection
	opened *memberv1.OpenResponse
	cmd    *exec.Cmd
	// stop kills the process and its group, and waits for it.
	stop func()
}

// start runs the program until stop is called or ctx ends, and opens its provider.
func (g program) start(ctx context.Context) (*process, error) {
	// Remove the socket's directory once connected, so that no other process can connect and nothing is left behind.
	sockets, err := os.MkdirTemp("", "provisionr-plugin-")
	if err != nil {
		return nil, g.startError(err)
	}
	defer os.RemoveAll(sockets)
	ctx, kill := context.WithCancel(ctx)
	deadline := time.AfterFunc(g.timing.startTimeout, kill)
	p := &process{cmd: command(ctx, g.path, sockets)}
	client := goplugin.NewClient(&goplugin.ClientConfig{
		HandshakeConfig: handshake, Plugins: goplugin.PluginSet{bindingName: binding{}}, Cmd: p.cmd, SkipHostEnv: true,
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC}, StartTimeout: g.timing.startTimeout + reapTimeout,
		Logger: hclog.NewNullLogger(),
		Stderr: &lineLogger{log: g.log}, SyncStderr: &lineLogger{log: g.log}, SyncStdout: &lineLogger{log: g.log},
	})
	started, reaped := make(chan error), make(chan struct{})
	go func() {
		// The kernel sends the parent-death signal when the thread that started the plugin exits. Lock this thread, so that no other
		// goroutine can lock it and make it exit.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		_, err := client.Start()
		started <- err
		<-ctx.Done()
		if p.cmd.Process != nil {
			_ = p.cmd.Cancel() // exec does not call it for a process that has exited, whose children may live on.
		}
		client.Kill()
		close(reaped)
	}()
	p.stop = func() {
		kill()
		select {
		case <-reaped:
		case <-time.After(reapTimeout):
		}
	}
	if err = <-started; err == nil {
		err = p.open(ctx, client, g.request)
	}
	if !deadline.Stop() {
		err = fmt.Errorf("it did not answer within %s", g.timing.startTimeout)
	}
	if err != nil {
		p.stop()
		return nil, g.startError(err)
	}
	return p, nil
}

// startError adds advice to an error from starting the program. An Invalid error, with which the plugin rejects its settings, is
// returned unchanged.
func (g program) startError(err error) error {
	if provider.KindOf(err) == provider.Invalid {
		return err
	}
	why, _, _ := strings.Cut(err.Error(), "\n") // go-plugin adds a page of guesses.
	return provider.Errorf(provider.Unknown, "cannot start plugin %s: %s; check that %s is a plugin of protocol version %d, "+
		"and look for its output in the server's log", g.name, strings.TrimRight(why, ": "), g.path, Version)
}

func command(ctx context.Context, path, sockets string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PROVISIONR_JOIN_TOKEN=") })
	cmd.Env = append(cmd.Env, goplugin.EnvUnixSocketDir+"="+sockets)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	linux.SignalWhenParentDies(cmd, syscall.SIGKILL)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

func (p *process) open(ctx context.Context, client *goplugin.Client, r *memberv1.OpenRequest) error {
	protocol, err := client.Client()
	if err != nil {
		return err
	}
	bound, err := protocol.Dispense(bindingName)
	if err != nil {
		return err
	}
	p.connection = bound.(connection)
	p.opened, err = memberv1.NewPluginServiceClient(p.conn).Open(ctx, r)
	return provider.FromRPC(err)
}

// watch blocks until the process exits, fails a health check or ctx ends, and returns an error that says which.
func (p *process) watch(ctx context.Context, t timing) error {
	for {
		select {
		case <-ctx.Done():
			return errors.New("it was stopped")
		case <-p.exited:
			return fmt.Errorf("it ended with %s", p.cmd.ProcessState)
		case <-time.After(t.checkInterval):
		}
		checkCtx, cancel := context.WithTimeout(ctx, t.checkTimeout)
		_, err := grpc_health_v1.NewHealthClient(p.conn).Check(checkCtx, &grpc_health_v1.HealthCheckRequest{Service: goplugin.GRPCServiceName})
		cancel()
		if err != nil {
			return fmt.Errorf("it failed a health check: %w", provider.FromRPC(err))
		}
	}
}

// lineLogger logs each line that is written to it.
type lineLogger struct {
	log     *slog.Logger
	partial []byte
}

func (w *lineLogger) Write(data []byte) (int, error) {
	for _, b := range data {
		w.partial = append(w.partial, b)
		if b != '\n' && len(w.partial) < maxLine {
			continue
		}
		if line := bytes.TrimSpace(w.partial); len(line) > 0 {
			w.log.Info("plugin output", "line", string(line))
		}
		w.partial = w.partial[:0]
	}
	return len(data), nil
}

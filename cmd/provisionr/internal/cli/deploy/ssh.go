package deploy

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
)

//go:embed host.sh
var hostScript string

const (
	// rootShell runs a script from standard input as root. Bash does not read beyond the command that it is running, so that command
	// can read the remaining input as data.
	rootShell = `sh -c '[ "$(id -u)" = 0 ] && exec bash -s; exec sudo -n bash -s'`
	// outputBegins separates a step's output from what the account's start-up files print.
	outputBegins = "provisionr-step-begins"
	// heartbeat is the interval of the keepalives that startBackground sends. host.sh gives up after 30 s without one.
	heartbeat = 5 * time.Second
)

// A shell runs steps on one host. A step is a function of the embedded host.sh, or a program, with its arguments. The shell runs the
// user's ssh program, so that all of the user's SSH configuration applies, and multiplexes all steps over one login.
type shell struct {
	destination string
	options     []string
	// connection is cancelled when the connection ends, which also releases the lock on the host.
	connection context.Context
	close      func()
}

// openShell logs in, and locks the host against concurrent runs of these commands until the shell is closed.
func openShell(ctx context.Context, destination, config, socket string) (*shell, error) {
	s := &shell{destination: destination, options: []string{
		"-T", "-S", socket, "-o", "ControlMaster=auto", "-o", "ControlPersist=no", "-o", "RemoteCommand=none",
		"-o", "ClearAllForwardings=yes", "-o", "ConnectTimeout=15", "-o", "ServerAliveInterval=10",
	}}
	if config != "" {
		s.options = append(s.options, "-F", config)
	}
	var err error
	s.connection, s.close, err = s.startBackground(ctx, "reserve")
	return s, err
}

// hostName returns the name or address that ssh connects to.
func (s *shell) hostName(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "ssh", slices.Concat(s.options, []string{"-G", "--", s.destination})...).Output()
	_, rest, _ := strings.Cut(string(out), "\nhostname ")
	name, _, _ := strings.Cut(rest, "\n")
	return name, err
}

// script returns host.sh followed by a call of the step. It is one compound command, so that a truncated script does not run at all.
func script(step []string) string {
	var words []string
	for _, word := range step {
		words = append(words, text.ShellQuote(word))
	}
	return fmt.Sprintf("{\necho %s\n%s\n%s\nexit\n}\n", outputBegins, hostScript, strings.Join(words, " "))
}

// command returns an ssh command that starts rootShell, and a function that replaces the command's error with its standard error, if
// any.
func (s *shell) command(ctx context.Context) (*exec.Cmd, func(error) error) {
	cmd := exec.CommandContext(ctx, "ssh", slices.Concat(s.options, []string{"--", s.destination, rootShell})...)
	var stderr bytes.Buffer
	// WaitDelay is needed because the master ssh process keeps the pipes of the other ssh processes open, even after they were killed.
	cmd.Stderr, cmd.WaitDelay = &stderr, 3*time.Second
	return cmd, func(err error) error {
		if said := strings.TrimSpace(text.Plain(stderr.String())); err != nil && said != "" {
			return errors.New(strings.TrimPrefix(said, "provisionr: "))
		}
		return err
	}
}

// run runs a function of host.sh, or a program, and returns its output.
func (s *shell) run(ctx context.Context, step ...string) (string, error) {
	out, err := s.pipe(ctx, nil, step...)
	return string(out), err
}

// pipe is like run, but passes input to the step's standard input.
func (s *shell) pipe(ctx context.Context, input []byte, step ...string) ([]byte, error) {
	if s.connection.Err() != nil {
		return nil, errors.New("the connection has ended")
	}
	cmd, explain := s.command(ctx)
	cmd.Stdin = io.MultiReader(strings.NewReader(script(step)), bytes.NewReader(input))
	out, err := cmd.Output()
	_, out, _ = bytes.Cut(out, []byte(outputBegins+"\n"))
	return out, explain(err)
}

// startBackground starts a background step and waits until it reports that it is running. Heartbeats keep the step alive until stop is called or
// this process exits. The returned context is cancelled when the step ends.
func (s *shell) startBackground(ctx context.Context, step ...string) (running context.Context, stop func(), err error) {
	cmd, explain := s.command(ctx)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := cmp.Or(inErr, outErr, cmd.Start()); err != nil {
		return nil, nil, err
	}
	running, ended := context.WithCancel(context.Background())
	go func() {
		// Writes fail only if ssh has ended, which Wait reports.
		_, _ = io.WriteString(in, script(step))
		for times.Sleep(running, heartbeat) {
			_, _ = io.WriteString(in, "\n")
		}
	}()
	wait := func() error {
		defer ended()
		return cmd.Wait()
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if lines.Text() == "attending" {
			go wait()
			return running, func() {
				in.Close()
				<-running.Done()
			}, nil
		}
	}
	return nil, nil, explain(cmp.Or(wait(), errors.New("the account does not run commands")))
}

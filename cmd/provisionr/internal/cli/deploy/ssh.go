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
var steps string

const (
	// rootShell reads a script from its input. Bash reads no further than the command that it runs, which gets the rest.
	rootShell = `sh -c '[ "$(id -u)" = 0 ] && exec bash -s; exec sudo -n bash -s'`
	// outputBegins separates a step's output from what the account's start-up files print.
	outputBegins = "provisionr-step-begins"
	// heartbeat is well within the 30 s that attend waits in host.sh.
	heartbeat = 5 * time.Second
)

// shell runs steps on one host. It uses the user's ssh program, which alone knows all of their configuration, and logs in once.
type shell struct {
	destination string
	options     []string
	// reserved ends when the connection does, and with it the host's reservation.
	reserved context.Context
	close    func()
}

// openShell logs in, and reserves the host until the shell is closed.
func openShell(ctx context.Context, destination, config, socket string) (*shell, error) {
	s := &shell{destination: destination, options: []string{
		"-T", "-S", socket, "-o", "ControlMaster=auto", "-o", "ControlPersist=no", "-o", "RemoteCommand=none",
		"-o", "ClearAllForwardings=yes", "-o", "ConnectTimeout=15", "-o", "ServerAliveInterval=10",
	}}
	if config != "" {
		s.options = append(s.options, "-F", config)
	}
	var err error
	s.reserved, s.close, err = s.attend(ctx, "reserve")
	return s, err
}

// hostName returns the name or address that ssh connects to.
func (s *shell) hostName(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "ssh", slices.Concat(s.options, []string{"-G", "--", s.destination})...).Output()
	_, rest, _ := strings.Cut(string(out), "\nhostname ")
	name, _, _ := strings.Cut(rest, "\n")
	return name, err
}

// script is one compound command, so that none of it runs unless all of it has arrived.
func script(step []string) string {
	var words []string
	for _, word := range step {
		words = append(words, text.ShellQuote(word))
	}
	return fmt.Sprintf("{\necho %s\n%s\n%s\nexit\n}\n", outputBegins, steps, strings.Join(words, " "))
}

// command returns ssh, and a function that replaces its exit status with what it said.
func (s *shell) command(ctx context.Context) (*exec.Cmd, func(error) error) {
	cmd := exec.CommandContext(ctx, "ssh", slices.Concat(s.options, []string{"--", s.destination, rootShell})...)
	var complaint bytes.Buffer
	// The first ssh holds the streams of the others, even after those were killed.
	cmd.Stderr, cmd.WaitDelay = &complaint, 3*time.Second
	return cmd, func(err error) error {
		if said := strings.TrimSpace(text.Plain(complaint.String())); err != nil && said != "" {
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

func (s *shell) pipe(ctx context.Context, input []byte, step ...string) ([]byte, error) {
	if s.reserved.Err() != nil {
		return nil, errors.New("the connection has ended")
	}
	cmd, explain := s.command(ctx)
	cmd.Stdin = io.MultiReader(strings.NewReader(script(step)), bytes.NewReader(input))
	out, err := cmd.Output()
	_, out, _ = bytes.Cut(out, []byte(outputBegins+"\n"))
	return out, explain(err)
}

// attend starts a step that lasts until stop is called, or this process ends. The returned context ends with the step.
func (s *shell) attend(ctx context.Context, step ...string) (running context.Context, stop func(), err error) {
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

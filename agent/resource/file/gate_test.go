package file_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// hostWithValidator returns a host whose validate command fails if conf begins with "bad". Each run of the command appends the contents
// of conf and /etc/other to the returned list.
func hostWithValidator(t *testing.T) (*host.Host, *[]string) {
	h, commands, _ := hosttest.New(t)
	h.Scratch = func(f func() error) error {
		root, copied := h.Root, t.TempDir()
		h.Root = copied
		defer func() { h.Root = root }()
		return errors.Join(os.CopyFS(copied, os.DirFS(root)), f())
	}
	var seen []string
	commands.On("sh", func(hosttest.Call) (host.Result, error) {
		first, _ := h.ReadFile(conf)
		second, _ := h.ReadFile("/etc/other")
		if seen = append(seen, string(first)+"|"+string(second)); strings.HasPrefix(string(first), "bad") {
			return host.Result{Exit: 1, Stderr: []byte("reading\nunknown directive " + string(first) + "\ntest failed\n")}, nil
		}
		return host.Result{}, nil
	})
	return &h, &seen
}

// stateWithValidate returns a desired state in which the first file and a service have the same validate command, which must accept new
// files before they are installed.
func stateWithValidate(files ...*agentv1.File) *desired.State {
	s := state(files...)
	files[0].Validate = "check"
	s.Pool.Services = []*agentv1.Service{{Name: "app.service", Validate: "check", RestartOn: []string{conf}}}
	return s
}

func TestValidateSeesAllChangesOnce(t *testing.T) {
	h, seen := hostWithValidator(t)
	if _, err := convergeOnce(t, h, stateWithValidate(wholeFile(conf, "a"), wholeFile("/etc/other", "b"))); err != nil ||
		strings.Join(*seen, " ") != "a|b" {
		t.Errorf("got %q, %v, want one validation of both files", *seen, err)
	}
}

// Safeguard: Files that a validate command refuses are never put in place.
func TestRefusedFilesAreNotWritten(t *testing.T) {
	h, _ := hostWithValidator(t)
	hosttest.Write(t, *h, conf, "good")
	s := stateWithValidate(&agentv1.File{Path: conf, Source: &agentv1.File_Template{Template: `bad {{ secret "key" }}`}}, wholeFile("/etc/other", "b"))
	s.Secrets, s.Pool.Secrets = secrets{"key": "hush-hush"}, []*agentv1.SecretRef{{Name: "key"}}
	_, err := convergeOnce(t, h, s)
	if r, ok := errors.AsType[*converge.Refusal](err); !ok || !strings.HasSuffix(r.Why.Cause, "unknown directive [secret line]") {
		t.Errorf("got %v, want a refusal with the program's line and without the secret", err)
	}
	first, _ := h.ReadFile(conf)
	if second, _ := h.ReadFile("/etc/other"); string(first) != "good" || second != nil {
		t.Errorf("got %q and %q, want both files as before", first, second)
	}
}

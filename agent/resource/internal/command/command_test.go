package command_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

func TestRun(t *testing.T) {
	h, c, _ := hosttest.New(t)
	c.Answer("good", "out")
	c.Fail("bad", 3, "first\nlast\n")
	if out, err := command.Run(t.Context(), &h, host.Command{Path: "good"}); err != nil || string(out) != "out" {
		t.Errorf("good: %q, %v, want out", out, err)
	}
	if _, err := command.Run(t.Context(), &h, host.Command{Path: "bad"}); err == nil || err.Error() != "cannot run bad: exit 3: first; last" {
		t.Errorf("bad: %v, want an error with the exit code and stderr", err)
	}
	if _, err := command.Run(t.Context(), &h, host.Command{Path: "missing"}); err == nil {
		t.Error("missing: no error")
	}
}

func TestTailIsBounded(t *testing.T) {
	long := strings.Repeat("ä", 1000)
	if got := command.Tail(host.Result{Stdout: []byte(long)}); len(got) > 600 || !strings.HasSuffix(long, strings.TrimLeft(got, "�")) {
		t.Errorf("tail of %d bytes: %q, want a suffix of at most 600 bytes", len(got), got)
	}
}

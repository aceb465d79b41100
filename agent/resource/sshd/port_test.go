package sshd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// portChangeSteps returns the two resources that move sshd to a port: the first listens on both ports, and the second only on the new
// one. bannerErr is the faked result of connecting to the new port.
func (m *machine) portChangeSteps(number uint32, bannerErr error) (*listening, converge.Resource) {
	all := New(m.state(&agentv1.Ssh{Port: number}, nil), &m.host)
	both := all[1].(*listening)
	both.waitForBanner = func(context.Context, string) error { return bannerErr }
	return both, all[2]
}

// Safeguard: While the ssh port changes, sshd is first configured with both ports, and then with the new one alone.
func TestSshdListensOnBothPortsWhileItMoves(t *testing.T) {
	m := newMachine(t)
	for _, c := range []struct {
		to          uint32
		both, after string
	}{
		// both and after are the end of the drop-in after each step. "no" is the end of the line before the ports.
		{to: 2222, both: "Port 22\nPort 2222\n", after: "no\nPort 2222\n"},
		{to: 0, both: "Port 2222\nPort 22\n", after: "no\n"}, // 0 returns to the default port.
	} {
		both, config := m.portChangeSteps(c.to, nil)
		m.mustConverge(both)
		if got := m.read(dropInPath); !strings.HasSuffix(got, c.both) {
			t.Errorf("on the way to %d: %q, want %q at the end", c.to, got, c.both)
		}
		m.mustConverge(config)
		if got := m.read(dropInPath); !strings.HasSuffix(got, c.after) || m.check(both) != "" {
			t.Errorf("at %d: %q, want %q at the end and nothing left to do", c.to, got, c.after)
		}
		if got := m.read(socketFiles(nil)[0].Path); strings.HasSuffix(got, "=\nListenStream=2222\n") != (c.to == 2222) {
			t.Errorf("socket at %d: %q, want ListenStream=2222 only for that port", c.to, got)
		}
	}
}

// Safeguard: A change of the ssh port is undone if the new port does not answer.
func TestSshdStaysIfTheNewPortIsSilent(t *testing.T) {
	m := newMachine(t)
	both, _ := m.portChangeSteps(2222, errors.New("refused"))
	if err := both.Apply(t.Context()); err == nil || sshport.Current(&m.host) != 22 {
		t.Errorf("got %v and port %d, want an error and 22", err, sshport.Current(&m.host))
	}
}

func TestTheNewPortIsLabelledForSELinux(t *testing.T) {
	const add = "semanage port --add --type ssh_port_t --proto tcp 2222"
	m := newMachine(t)
	hosttest.EnableSELinux(t, m.host, m.commands)
	m.commands.Answer(add, "")
	all := New(m.state(&agentv1.Ssh{Port: 2222}, nil), &m.host)
	label, both := all[1], all[2].(*listening)
	if label.Traits().Guard != nil || !slices.Contains(both.Traits().After, label.Name()) {
		t.Errorf("%s is not a step before the guarded change", label.Name())
	}
	if err := label.Apply(t.Context()); err != nil || strings.Join(m.commands.Lines(), ";") != add {
		t.Errorf("got %v and %q, want %q", err, m.commands.Lines(), add)
	}
	if d, err := label.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %v, %v, want no diff", d, err)
	}
	if err := both.config.Apply(t.Context()); err != nil || !slices.Contains(m.commands.Lines(), "restorecon "+runDir) {
		t.Errorf("got %v and %q, want a label for %s", err, m.commands.Lines(), runDir)
	}
}

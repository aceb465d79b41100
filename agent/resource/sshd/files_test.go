package sshd

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const ownFile = "/etc/ssh/sshd_config.d/20-own.conf"

// withOwnFile returns the resource for a pool that lists ownFile, which is written.
func (m *machine) withOwnFile() *poolFiles {
	s := m.state(&agentv1.Ssh{}, nil)
	s.Pool.Files = []*agentv1.File{{Path: ownFile}}
	m.write(ownFile, "Port 2200\n")
	return newPoolFiles(s, &m.host)
}

func TestSSHDLoadsAFileThatComesAndGoes(t *testing.T) {
	m := newMachine(t)
	m.mustConverge(m.withOwnFile())
	unlisted := newPoolFiles(m.state(&agentv1.Ssh{}, nil), &m.host)
	if diff := m.check(unlisted); diff != "" {
		t.Errorf("before the file is restored: %s", diff)
	}
	m.write(ownFile, "")
	m.mustConverge(unlisted)
	if log := m.units.Log(); len(log) != 2 {
		t.Errorf("systemd was asked for %q, want two reloads", log)
	}
}

func TestSSHDIsNotReloadedWithAnInvalidFile(t *testing.T) {
	m := newMachine(t)
	m.commands.Fail("sshd -t", 255, "Bad configuration option")
	if err := m.withOwnFile().Apply(t.Context()); !errs.Is(err, errs.Invalid) || !slices.Equal(m.units.Log(), nil) {
		t.Errorf("got %v after %q, want an error and no reload", err, m.units.Log())
	}
}

func TestAnUpgradeDoesNotReloadSSHD(t *testing.T) {
	m := newMachine(t)
	r := m.withOwnFile()
	if err := adopt(r.state, &m.host); err != nil || m.check(r) != "" {
		t.Errorf("got %v and %q, want no difference", err, m.check(r))
	}
}

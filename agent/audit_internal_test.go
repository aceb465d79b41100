package agent

import (
	"context"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Safeguard: Audit mode (report only) ends only if the operator has accepted every loss that enforcing would cause.
func TestAuditEndsOnlyWithAllLossesAccepted(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, cloudinit.AuditPath, "")
	lost := []string{"a port", "a login"}
	a := &Agent{config: Config{Host: &h, Parts: Parts{Losses: func(context.Context, *desired.State, *host.Host) []string { return lost }}}}
	enforcing := &desired.State{Pool: &agentv1.PoolComponent{}}
	a.state.Store(withOwnAuditMode(enforcing, &h))
	// Accept none, one and then both of the losses (the access that users would lose). Only the last request may end audit mode.
	for n := range len(lost) + 1 {
		_, err := a.endAudit(t.Context(), &agentv1.Enforce{AcceptedLosses: lost[:n]})
		if refused := n < len(lost); (err != nil) != refused || withOwnAuditMode(enforcing, &h).Pool.Audit != refused {
			t.Errorf("with %d losses accepted: error = %v; want refused and still auditing: %v", n, err, refused)
		}
	}
}

// An existing machine that joins a pool has a file at AuditPath, whose content is the case's mode. If the mode is undecided, the agent
// enforces the pool's settings unless that would lock a user out. In that case the machine stays in its own audit mode (OwnAudit), in
// which differences are only reported. It needs no audit mode of its own if the whole pool audits. An empty file means that the
// operator chose audit mode.
func TestAdoptionEnforcesUnlessItLocksPeopleOut(t *testing.T) {
	for name, c := range map[string]struct {
		mode, lockout         string
		poolAudits, wantAudit bool
	}{
		"nobody is locked out":   {mode: cloudinit.AuditUndecided},
		"somebody is locked out": {mode: cloudinit.AuditUndecided, lockout: "alice", wantAudit: true},
		"the pool audits":        {mode: cloudinit.AuditUndecided, lockout: "alice", poolAudits: true},
		"audit was chosen":       {wantAudit: true},
	} {
		h, _, _ := hosttest.New(t)
		hosttest.Write(t, h, cloudinit.AuditPath, c.mode)
		find := func(context.Context, *desired.State, *host.Host) []string { return strings.Fields(c.lockout) }
		a := &Agent{config: Config{Host: &h, Parts: Parts{Lockouts: find}}}
		err := a.decideAudit(&desired.State{Pool: &agentv1.PoolComponent{Audit: c.poolAudits}})
		s := withOwnAuditMode(&desired.State{Pool: &agentv1.PoolComponent{}}, &h)
		wrongLockout := c.wantAudit && s.Lockout != c.lockout
		if err != nil || s.OwnAudit != c.wantAudit || wrongLockout {
			t.Errorf("%s: OwnAudit = %v, Lockout = %q, error = %v; want %+v", name, s.OwnAudit, s.Lockout, err, c)
		}
	}
}

func TestFailedSearchForLockoutsCountsAsOne(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, "/etc/ssh/sshd_config/file", "") // A directory cannot be read as a configuration.
	s := &desired.State{Machine: &agentv1.MachineComponent{}, Pool: &agentv1.PoolComponent{}}
	if got := strings.Join(findLockouts(t.Context(), s, &h), "; "); !strings.Contains(got, "the sshd settings may lock people out") {
		t.Errorf("got %q, want a possible lockout by sshd", got)
	}
}

package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/api/fanout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/lasting"
)

const (
	// sshStatusFanOut is the number of machines that are queried at a time. A machine that does not respond within sshStatusTimeout is
	// reported as unconfirmed.
	sshStatusFanOut  = 1024
	sshStatusTimeout = 20 * time.Second
	// maxSSHLogins bounds the logins that are accepted from one machine's response, and maxSSHText the length of each string in it.
	maxSSHLogins = 256
	maxSSHText   = 300
)

// RevokeSshCertificates revokes all SSH certificates that have been issued to a user so far.
func (s *accessService) RevokeSshCertificates(
	ctx context.Context, req *provisionrv1.RevokeSshCertificatesRequest,
) (*provisionrv1.WriteResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	user := snapshot.User(req.Name)
	if user == nil {
		return nil, errs.New(errs.NotFound, "there is no user %q", req.Name).
			WithHint("see `provisionr get users`; deleting a user also revokes that user's certificates")
	}
	next, _ := snapshot.NextSSHRevocation(user)
	return s.writeAndRespond(ctx, req.RequestId, &raftlogv1.Command{Kind: &raftlogv1.Command_Revoke{Revoke: &raftlogv1.Revoke{Revocation: next}}})
}

// GetSshStatus sends the current SSH revocations to all machines. It reports which machines did not confirm them, and which SSH logins
// are still open.
func (s *accessService) GetSshStatus(ctx context.Context, req *provisionrv1.GetSshStatusRequest) (*provisionrv1.GetSshStatusResponse, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	access := snapshot.SSHAccess(time.Now())
	if access.Omitted > 0 {
		return nil, errs.New(errs.Exhausted, "machines may lack %d revocations, because there are too many", access.Omitted).
			WithHint("end all certificates with `provisionr cluster rotate-authority ssh`")
	}
	// A machine trusts the authority from its first session on, even if it has since failed or been quarantined.
	machines := slices.DeleteFunc(slices.Collect(snapshot.Machines()), func(m *provisionrv1.Machine) bool {
		joined := m.GetStatus().GetSessionSeen() || m.GetStatus().GetAgent() != nil
		return !joined || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE
	})
	ctx, cancel := context.WithTimeout(ctx, sshStatusTimeout)
	defer cancel()
	var mu sync.Mutex
	resp := &provisionrv1.GetSshStatusResponse{}
	fanout.EachBy(sshStatusFanOut, machines, func(m *provisionrv1.Machine) {
		status := s.querySSHStatus(ctx, m, access)
		name := m.GetSpec().GetSlot()
		if snapshot.MachineNamed(name) != m {
			name = m.GetMetadata().GetName()
		}
		mu.Lock()
		defer mu.Unlock()
		addSSHStatus(resp, name, req.User, status)
	})
	// A user of whom no record remains may still be logged in, so report an unknown user only if there is no such login.
	loggedIn := slices.ContainsFunc(resp.Logins, func(l *provisionrv1.SshLogin) bool { return l.User == req.User })
	if req.User != "" && !loggedIn && !lasting.Known(snapshot, req.User, time.Now()) {
		return nil, unknownUser(req.User)
	}
	slices.SortFunc(resp.Unconfirmed, func(a, b *provisionrv1.UnconfirmedMachine) int { return cmp.Compare(a.Machine, b.Machine) })
	slices.SortStableFunc(resp.Logins, func(a, b *provisionrv1.SshLogin) int { return cmp.Compare(a.Machine, b.Machine) })
	return resp, nil
}

// addSSHStatus adds a machine's status to the response. If user is set, it lists only that user's logins, and the logins whose user is
// unknown, because they might be that user's.
func addSSHStatus(resp *provisionrv1.GetSshStatusResponse, machine, user string, status *agentv1.SshStatus) {
	clip := func(s string) string { return text.Clip(s, maxSSHText) }
	if status.Problem == "" {
		resp.Confirmed++
	} else {
		resp.Unconfirmed = append(resp.Unconfirmed, &provisionrv1.UnconfirmedMachine{Machine: machine, Reason: clip(status.Problem)})
	}
	for _, l := range status.Logins[:min(len(status.Logins), maxSSHLogins)] {
		if user == "" || l.User == "" || l.User == user {
			resp.Logins = append(resp.Logins, &provisionrv1.SshLogin{
				Machine: machine, User: clip(l.User), Account: clip(l.Account), From: clip(l.From), Pid: l.Pid,
			})
		}
	}
}

// querySSHStatus sends the revocations to a machine's agent and returns its status. On failure, the status's Problem explains why.
func (s *accessService) querySSHStatus(ctx context.Context, m *provisionrv1.Machine, access *state.SSHAccess) *agentv1.SshStatus {
	ask := &agentv1.Ask{Kind: &agentv1.Ask_SshAccess{SshAccess: access.For(m.GetSpec().GetPool())}}
	switch answer, err := s.Agents.Ask(ctx, m.GetMetadata().GetName(), ask); {
	case answer.GetSshStatus() != nil:
		return answer.GetSshStatus()
	case errs.Is(err, errs.Conflict):
		return &agentv1.SshStatus{Problem: strings.TrimPrefix(err.Error(), m.GetSpec().GetSlot()+": ")}
	case errs.Is(err, errs.Unavailable), errs.Is(err, errs.NotFound):
		return &agentv1.SshStatus{Problem: "its agent is not connected; it gets the revocations when it returns"}
	}
	return &agentv1.SshStatus{Problem: "its agent did not answer: ask again"}
}

package session

import (
	"time"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

// watchSSH returns a channel that is closed at the next change that may revoke an SSH certificate.
func (h *Hub) watchSSH() <-chan struct{} {
	return h.cfg.State.Watch(state.TableUsers, state.TableRevocations)
}

// refreshSSH recomputes which users' SSH certificates are revoked, and queues the result for the connected agents, so that sshd on
// their machines rejects those certificates. The push loop (push.go) calls it whenever watchSSH fires.
func (p *pusher) refreshSSH() {
	p.ssh = p.cfg.State.Read().SSHAccess(time.Now())
	p.offerSSH(p.served())
}

// offerSSH queues each pool's SSH revocations for the sessions. Revocations travel separately from the desired state, so they also
// reach machines whose configuration is frozen after a restore.
func (p *pusher) offerSSH(sessions []*session) {
	snapshot := p.cfg.State.Read()
	for _, s := range sessions {
		if !s.obsolete() {
			s.out.offerSSH(p.ssh.For(snapshot.Machine(s.machine).GetSpec().GetPool()))
		}
	}
}

// offerSSH queues the revocations for one agent, replacing any unsent version. It does nothing if they have not changed.
func (o *outbox) offerSSH(access *agentv1.SshAccess) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !proto.Equal(o.sentSSH, access) {
		o.sentSSH, o.ssh = access, access
		o.wakeSender()
	}
}

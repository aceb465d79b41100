package session

import (
	"time"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/state"
)

func (h *Hub) watchSSH() <-chan struct{} {
	return h.cfg.State.Watch(state.TableUsers, state.TableRevocations)
}

// refreshSSH tells all sessions which SSH certificates are revoked now.
func (p *pusher) refreshSSH() {
	p.ssh = p.cfg.State.Read().SSHAccess(time.Now())
	p.offerSSH(p.served())
}

// offerSSH queues the list of revoked SSH certificates for sessions. It is sent even to agents whose desired state is withheld.
func (p *pusher) offerSSH(sessions []*session) {
	snapshot := p.cfg.State.Read()
	for _, s := range sessions {
		if s.level >= state.LevelSSHRevocations {
			s.out.offerSSH(p.ssh.For(snapshot.Machine(s.machine).GetSpec().GetPool()))
		}
	}
}

// offerSSH queues a message in place of any earlier one, unless the agent has it already.
func (o *outbox) offerSSH(access *agentv1.SshAccess) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !proto.Equal(o.sentSSH, access) {
		o.sentSSH, o.ssh = access, access
		o.wakeSender()
	}
}

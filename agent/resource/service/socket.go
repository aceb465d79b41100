package service

import (
	"context"
	"strings"
)

// socketService returns a socket's service if that is running, or "".
func (s *service) socketService(ctx context.Context) (string, error) {
	base, ok := strings.CutSuffix(s.want.Name, ".socket")
	if !ok {
		return "", nil
	}
	u, err := s.host.Units.Unit(ctx, base+".service")
	if err != nil || !u.Runs() {
		return "", err
	}
	return base + ".service", nil
}

// sibling returns the listed unit that should run and has this unit's name with the suffix own replaced by other, or nil. For
// web.socket, sibling(".socket", ".service") is web.service.
func (s *service) sibling(own, other string) *service {
	base, ok := strings.CutSuffix(s.want.Name, own)
	for _, peer := range s.peers.services {
		if ok && peer.want.Name == base+other && peer.want.Running {
			return peer
		}
	}
	return nil
}

// rollBackActivatedService restores the previous files of the service that this socket activates, if the service is failing after a
// change to them. For example, a bad configuration of web.service makes web.socket fail too. The socket is applied first, and its
// failure would block the service's resource, which normally does the rollback. Errors are ignored here because that resource reports
// them.
func (s *service) rollBackActivatedService(ctx context.Context) {
	activated := s.sibling(".socket", ".service")
	if activated == nil {
		return
	}
	activated, _ = activated.withTrial()
	u, _ := s.host.Units.Unit(ctx, activated.want.Name)
	if current, status, err := activated.assess(ctx, u); err == nil && decide(current).has(fallBack) {
		_ = activated.fallBack(ctx, status.Failure)
	}
}

// reopenSocket starts a service's socket again if it failed because of a change that is being rolled back. This must happen before the
// service starts, because systemd does not start a socket whose service is running.
func (s *service) reopenSocket(ctx context.Context) error {
	socket := s.sibling(".service", ".socket")
	if socket == nil || !s.trial.RestartOwed {
		return nil
	}
	// Waiting clients have driven the service into its start limit, which would fail the socket again.
	s.host.Units.ResetFailed(ctx, s.want.Name)
	s.vitals.Forgive(socket.want.Name)
	if u, err := s.host.Units.Unit(ctx, socket.want.Name); err != nil || u.Runs() {
		return err
	}
	return socket.startUnit(ctx)
}

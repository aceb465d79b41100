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

// sibling returns the listed unit that should run and is named like this one but for its ending, or nil.
func (s *service) sibling(own, other string) *service {
	base, ok := strings.CutSuffix(s.want.Name, own)
	for _, peer := range s.peers.services {
		if ok && peer.want.Name == base+other && peer.want.Running {
			return peer
		}
	}
	return nil
}

// rescueService has a socket's service fall back if that is due. A socket fails with its service and comes before it, so the service's
// own resource would stay blocked. That resource reports the result.
func (s *service) rescueService(ctx context.Context) {
	behind := s.sibling(".socket", ".service")
	if behind == nil {
		return
	}
	behind, _ = behind.inEffect()
	u, _ := s.host.Units.Unit(ctx, behind.want.Name)
	if is, status, err := behind.look(ctx, u); err == nil && decide(is).has(fallBack) {
		_ = behind.fallBack(ctx, status.Failure)
	}
}

// reopenSocket starts the socket that has failed with a service's rejected files. Later, that would take a stop of the service.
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

package server

import (
	"context"
	"fmt"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// minHealthyVoters must remain when a dead voter is removed, so that the cluster still tolerates a failure. In a cluster of
	// three, a dead server is therefore removed only after its replacement has joined.
	minHealthyVoters = 3
	// maxProbeInterval bounds the time between two probes of the members.
	maxProbeInterval = 10 * time.Second
)

// outages maps each unreachable member to the time of its first failed probe.
type outages map[string]time.Time

// updated returns the outages after a probe. A single answer ends a member's outage.
func (o outages) updated(members []*provisionrv1.MemberStatus, now time.Time) outages {
	next := outages{}
	for _, m := range members {
		if m.GetHealth() == state.MemberAlive {
			continue
		}
		since, known := o[nameOf(m)]
		if !known {
			since = now
		}
		next[nameOf(m)] = since
	}
	return next
}

// removable returns the members that have been unreachable since before a time and that the cluster can spare.
func (o outages) removable(members []*provisionrv1.MemberStatus, before time.Time) (names []string) {
	healthy := 0
	for _, m := range members {
		if state.HealthyVoter(m) {
			healthy++
		}
	}
	for _, m := range members {
		if since, down := o[nameOf(m)]; down && since.Before(before) && (!m.GetVoter() || healthy >= minHealthyVoters) {
			names = append(names, nameOf(m))
		}
	}
	return names
}

// removeDeadMembers enforces [Config.RemoveDeadAfter] during one term as leader. Each leader starts counting from zero, so the
// time that the whole cluster was down never counts against a member.
func (s *Server) removeDeadMembers(ctx context.Context) error {
	after := s.config.RemoveDeadAfter
	tick := time.NewTicker(min(after/10, maxProbeInterval))
	defer tick.Stop()
	var down outages
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		members, err := s.node.Members(ctx)
		if err != nil || ctx.Err() != nil {
			continue
		}
		down = down.updated(members, time.Now())
		for _, name := range down.removable(members, time.Now().Add(-after)) {
			// After a refusal, the next attempt is a full period later.
			delete(down, name)
			if err := s.actor.RemoveMember(ctx, s.caller(), name); err != nil {
				s.raise(ctx, warning{"DeadMemberKept", fmt.Sprintf("server %s is unreachable but was not removed: %v", name, err)})
				continue
			}
			s.raise(ctx, warning{"DeadMemberRemoved", fmt.Sprintf("server %s was removed after being unreachable for %s", name, after)})
		}
	}
}

func nameOf(m *provisionrv1.MemberStatus) string { return m.GetMember().GetMetadata().GetName() }

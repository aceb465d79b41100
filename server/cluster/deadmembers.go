package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/event"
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

// removable returns the members whose outage began earlier than before. Voters are included only if at least minHealthyVoters voters
// are healthy.
func (o outages) removable(members []*provisionrv1.MemberStatus, before time.Time) (names []string) {
	healthy := 0
	for _, m := range members {
		if state.HealthyVoter(m) {
			healthy++
		}
	}
	for _, m := range members {
		canSpare := !m.GetVoter() || healthy >= minHealthyVoters
		if since, down := o[nameOf(m)]; down && since.Before(before) && canSpare {
			names = append(names, nameOf(m))
		}
	}
	return names
}

// deadMembers is the leader's loop that removes servers from the cluster once they have been unreachable for [Config.RemoveDeadAfter].
type deadMembers struct {
	after   time.Duration
	members func(context.Context) ([]*provisionrv1.MemberStatus, error)
	caller  *provisionrv1.Caller
	hooks   Hooks
}

// remove removes dead members during one term as leader. Each leader starts counting from zero, so the
// time that the whole cluster was down never counts against a member.
func (d *deadMembers) remove(ctx context.Context) error {
	tick := time.NewTicker(min(d.after/10, maxProbeInterval))
	defer tick.Stop()
	var down outages
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		members, err := d.members(ctx)
		if err != nil || ctx.Err() != nil {
			continue
		}
		down = down.updated(members, time.Now())
		for _, name := range down.removable(members, time.Now().Add(-d.after)) {
			// After a refusal, the next attempt is a full period later.
			delete(down, name)
			if err := d.hooks.Remove(ctx, d.caller, name); err != nil {
				d.hooks.Warn(ctx, event.DeadMemberKept.New(fmt.Sprintf("server %s is unreachable but was not removed: %v", name, err)))
				continue
			}
			d.hooks.Warn(ctx, event.DeadMemberRemoved.New(
				fmt.Sprintf("server %s was removed after being unreachable for %s", name, d.after)))
		}
	}
}

func nameOf(m *provisionrv1.MemberStatus) string { return m.GetMember().GetMetadata().GetName() }

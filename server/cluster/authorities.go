package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/state"
)

// authorityRetry is the pause after a failed change of authorities, for example while a server is down.
const authorityRetry = 10 * time.Second

// followerLag is how long a healthy follower may take to apply an entry that the leader has applied.
const followerLag = time.Second

// authorities runs the leader's loops that create, rotate and retire the cluster's certificate authorities (CAs). Package ca computes
// the commands that are due, and these loops commit them to the Raft log.
type authorities struct {
	store   *state.Store
	ca      *ca.CA
	members func(context.Context) ([]*provisionrv1.MemberStatus, error)
	commit  func(context.Context, *raftlogv1.Command) error
	log     *slog.Logger
}

// maintainSSH activates an SSH authority whenever there is none, while this member leads.
func (a *authorities) maintainSSH(ctx context.Context) error {
	return a.runLoop(ctx, func(ctx context.Context) (time.Duration, error) {
		command, err := a.ca.EnsureSSHAuthority()
		if err != nil {
			return authorityRetry, err
		}
		if command == nil {
			return 0, nil
		}
		return authorityRetry, a.commit(ctx, command)
	}, state.TableCluster)
}

// maintainRotation retires old authorities and replaces those that expire soon, while this member leads.
func (a *authorities) maintainRotation(ctx context.Context) error {
	return a.runLoop(ctx, a.applyDueChanges, state.TableCluster)
}

// runLoop calls change until ctx ends: at once, whenever the table of authorities or the given table changes, and after the delay that
// change last returned, unless that is 0. It logs errors, except conflicts and repeats of the previous error.
func (a *authorities) runLoop(ctx context.Context, change func(context.Context) (time.Duration, error), table state.Table) error {
	logged := ""
	return runOnChange(ctx, a.store, func(ctx context.Context) time.Duration {
		wait, err := change(ctx)
		if err != nil && !errs.Is(err, errs.Conflict) && err.Error() != logged {
			logged = err.Error()
			a.log.Warn("cannot rotate the cluster's authorities", "err", err)
		}
		return wait
	}, state.TableAuthorities, table)
}

// applyDueChanges commits the authority changes that are due and returns the time until the next check. No authority is retired while
// a server is unreachable: that server may trust no other and would be locked out.
func (a *authorities) applyDueChanges(ctx context.Context) (wait time.Duration, err error) {
	commands, retires, next, err := a.ca.Due()
	if err != nil {
		return authorityRetry, err
	}
	if retires {
		if lagging := a.laggingMembers(ctx); len(lagging) > 0 {
			return authorityRetry, fmt.Errorf("the previous authority stays trusted until %s is back or removed", strings.Join(lagging, ", "))
		}
	}
	for _, command := range commands {
		if err := a.commit(ctx, command); err != nil {
			return authorityRetry, err
		}
	}
	return max(time.Until(next), time.Second), nil
}

// laggingMembers returns the members that do not answer or may not have the newest authority.
func (a *authorities) laggingMembers(ctx context.Context) (names []string) {
	index := a.store.Read().Version().GetIndex()
	times.Sleep(ctx, followerLag)
	members, err := a.members(ctx)
	if err != nil {
		return []string{"every server"}
	}
	for _, m := range members {
		if m.GetHealth() != state.MemberAlive || m.GetAppliedIndex() < index {
			names = append(names, nameOf(m))
		}
	}
	return names
}

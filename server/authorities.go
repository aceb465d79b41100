package server

import (
	"context"
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/server/state"
)

// authorityRetry is the pause after a failed change of authorities, for example while a server is down.
const authorityRetry = 10 * time.Second

// followerLag is how long a healthy follower may take to apply what the leader has.
const followerLag = time.Second

// keepAuthorities retires old authorities and replaces those that expire soon, while this member leads.
func (s *Server) keepAuthorities(ctx context.Context) error {
	logged := ""
	for {
		changed := s.watchAuthorities()
		wait, err := s.changeAuthorities(ctx)
		if err != nil && !errs.Is(err, errs.Conflict) && err.Error() != logged {
			logged = err.Error()
			s.config.Logger.Warn("cannot rotate the cluster's authorities", "err", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// changeAuthorities commits the authority changes that are due and returns the time until the next check. No authority is retired while
// a server is unreachable: that server may trust no other and would be locked out.
func (s *Server) changeAuthorities(ctx context.Context) (wait time.Duration, err error) {
	commands, retires, next, err := s.ca.Due()
	if err != nil {
		return authorityRetry, err
	}
	if retires {
		if away := s.laggingMembers(ctx); len(away) > 0 {
			return authorityRetry, fmt.Errorf("the previous authority stays trusted until %s is back or removed", strings.Join(away, ", "))
		}
	}
	for _, command := range commands {
		if err := s.commit(ctx, command); err != nil {
			return authorityRetry, err
		}
	}
	return max(time.Until(next), time.Second), nil
}

// laggingMembers returns the members that do not answer or may not have the newest authority.
func (s *Server) laggingMembers(ctx context.Context) (names []string) {
	index := s.store.Read().Version().GetIndex()
	select {
	case <-ctx.Done():
	case <-time.After(followerLag):
	}
	members, err := s.node.Members(ctx)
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

// authoritiesOutdated reports whether this member knew a newer authority before it started than its state does so far. That state
// comes from a snapshot, and trusting its authorities would keep out the servers that have the rest.
func (s *Server) authoritiesOutdated() bool {
	newest := func(roots []*x509.Certificate) (begins int64) {
		for _, root := range roots {
			begins = max(begins, root.NotBefore.Unix())
		}
		return begins
	}
	return !s.current.Load() && newest(s.ca.Roots()) < newest(s.id.store.Roots())
}

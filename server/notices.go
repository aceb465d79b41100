package server

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/monitoring/notify"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/state"
)

// newWarner returns the component that sends cluster-wide warnings to the notification targets in Config.Notify, such as webhooks and
// mail addresses. It logs each target that is unlikely to work.
func (s *Server) newWarner() (*notify.Warner, error) {
	targets, err := notify.Parse(s.config.Notify...)
	if err != nil {
		return nil, err
	}
	log := s.config.Logger.With("part", "notify")
	for _, t := range targets {
		if _, obstacle := t.Describe(); obstacle != "" {
			log.Warn("notifications are unlikely to arrive", "target", t.String(), "reason", obstacle)
		}
	}
	console := "https://" + s.config.hostPort(s.config.Ports.API)
	return &notify.Warner{
		Sender:  notify.Sender{Store: s.store, Console: console, Commit: s.member.Commit, Logger: log},
		Targets: targets, Authorities: s.ca.Authorities, Members: membership{s.node, s}.Members,
	}, nil
}

// startNotices starts a notifier for each target. While this server leads, the notifiers report the problems that need an operator.
func (s *Server) startNotices(ctx context.Context, group *errgroup.Group) {
	rollouts := func(snapshot *state.Snapshot) []*provisionrv1.RolloutStatus {
		return why.HaltedOrUnapproved(snapshot, time.Now())
	}
	for _, target := range s.warner.Targets {
		notifier := notify.New(notify.Config{Sender: s.warner.Sender, Target: target, Rollouts: rollouts})
		group.Go(func() error { return s.node.LeaderLoop(ctx, notifier.Run) })
	}
}

// testNotice sends a test notification to every target on behalf of the user named by, and returns the result of each delivery.
func (s *Server) testNotice(ctx context.Context, by string) *provisionrv1.SendTestNoticeResponse {
	return &provisionrv1.SendTestNoticeResponse{Server: s.config.Name, Deliveries: s.warner.Test(ctx, s.config.Name, by)}
}

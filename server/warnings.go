package server

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// expiryNotice is how long before its expiry a credential causes warnings. A server renews its certificate 15 days before
	// it expires, so a warning about one means that renewal has been failing for days.
	expiryNotice = 10 * 24 * time.Hour
	// warningInterval is how often the leader looks for problems, and warningRepeat how often it repeats a warning.
	warningInterval, warningRepeat = 5 * time.Minute, 24 * time.Hour
	// maxTokenWarnings bounds the tokens that are warned about at a time.
	maxTokenWarnings = 20
)

// warning is a problem that needs an operator. The message must stay the same while the problem lasts, because it is used to
// suppress repetitions.
type warning struct{ reason, message string }

// raiseWarnings reports expiring credentials and unhealthy servers while this member leads.
func (s *Server) raiseWarnings(ctx context.Context) error {
	tick := time.NewTicker(warningInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		warnings := expiryWarnings(s.store.Read(), s.ca.Authorities(), time.Now())
		if members, err := (membership{s.node, s}).Members(ctx); err == nil {
			warnings = append(warnings, memberWarnings(members, time.Now())...)
		}
		for _, w := range warnings {
			s.raise(ctx, w)
		}
	}
}

func expiresSoon(expiry *timestamppb.Timestamp, now time.Time) bool {
	return expiry != nil && expiry.AsTime().After(now) && expiry.AsTime().Sub(now) < expiryNotice
}

func dateOf(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.DateOnly) }

func expiryWarnings(s *state.Snapshot, authorities []*provisionrv1.AuthorityStatus, now time.Time) (all []warning) {
	for t := range s.Tokens() {
		// A token that was created with a short life is meant to expire.
		shortLived := expiresSoon(t.GetExpires(), t.GetMetadata().GetCreated().AsTime())
		if expiresSoon(t.GetExpires(), now) && !shortLived && len(all) < maxTokenWarnings {
			all = append(all, warning{"TokenExpiring", fmt.Sprintf("token %s of user %s expires on %s; replace it with `provisionr token create`",
				t.GetMetadata().GetName(), t.GetUser(), dateOf(t.GetExpires()))})
		}
	}
	for _, a := range authorities {
		if a.GetPurpose() == "tls" && expiresSoon(a.GetUntil(), now) {
			all = append(all, warning{"AuthorityExpiring", fmt.Sprintf(
				"user certificates of authority %.16s stop working on %s; replace them with `provisionr user issue-cert`", a.GetId(), dateOf(a.GetUntil()))})
		}
	}
	return all
}

func memberWarnings(members []*provisionrv1.MemberStatus, now time.Time) (all []warning) {
	for _, m := range members {
		if expiry := m.GetCertificateExpires(); expiresSoon(expiry, now) {
			all = append(all, warning{"CertificateExpiring",
				fmt.Sprintf("server %s has not renewed its certificate, which expires on %s; its log has the cause", nameOf(m), dateOf(expiry))})
		}
		if m.GetBackupError() != "" {
			all = append(all, warning{"BackupFailing", "backups of server " + nameOf(m) + " fail; `provisionr cluster members` shows the cause"})
		}
		if m.GetAuditError() != "" {
			all = append(all, warning{"AuditFailing", "server " + nameOf(m) + " cannot write its audit trail; `provisionr cluster members` shows the cause"})
		}
	}
	return all
}

// raise records a warning event and notifies the configured targets, unless any leader did so within warningRepeat.
func (s *Server) raise(ctx context.Context, w warning) {
	for e := range s.store.Read().Events(0) {
		if e.GetReason() == w.reason && e.GetMessage() == w.message && time.Since(e.GetTime().AsTime()) < warningRepeat {
			return
		}
	}
	s.config.Logger.Warn("the cluster needs attention", "reason", w.reason, "message", w.message)
	err := s.commit(ctx, eventCommand(&provisionrv1.Event{Reason: w.reason, Message: w.message, Warning: true}))
	if err == nil {
		err = s.notifyAll(ctx, w.reason, w.message)
	}
	if err != nil && ctx.Err() == nil {
		s.config.Logger.Warn("cannot deliver a warning", "reason", w.reason, "err", err)
	}
}

package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/server/notify"
	"github.com/provisionr/provisionr/server/state"
)

// stallingTarget never answers its first notice.
type stallingTarget struct{ calls int }

func (*stallingTarget) String() string { return "stalling" }

func (s *stallingTarget) Send(ctx context.Context, _ notify.Notice) error {
	if s.calls++; s.calls == 1 {
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestStalledNotificationIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := &Server{store: state.New(), targets: []notify.Target{&stallingTarget{}}}
		if err := s.notifyAll(ctx, "BackupFailing", "backups fail"); err != nil {
			t.Error(err)
		}
	})
}

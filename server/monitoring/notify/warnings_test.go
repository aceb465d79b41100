package notify

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// stallingTarget never answers its first notice.
type stallingTarget struct {
	baseTarget
	calls int
}

func (s *stallingTarget) Send(ctx context.Context, _ Notice) error {
	if s.calls++; s.calls == 1 {
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestStalledNotificationIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		w := &Warner{Sender: newSender(state.New()), Targets: []Target{&stallingTarget{}}}
		if err := w.SendRunMessage(ctx, "flow-1", "tell", "hello"); err != nil {
			t.Error(err)
		}
	})
}

// Credentials cause a warning in the last ten days before they expire, and failing backups cause one at any time.
func TestWhatIsWarnedAbout(t *testing.T) {
	now, store := time.Now(), state.New()
	inDays := func(n int) *timestamppb.Timestamp { return timestamppb.New(now.AddDate(0, 0, n)) }
	tx := store.Begin()
	// Each token has {created, expires} in days from now. Only "due" needs a warning; "short" was created to be short-lived.
	for name, life := range map[string][2]int{"due": {-85, 5}, "fresh": {-5, 85}, "short": {-1, 1}, "expired": {-91, -1}} {
		tx.Put(&provisionrv1.Token{Metadata: &provisionrv1.Metadata{Name: name, Created: inDays(life[0])}, Expires: inDays(life[1])})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	server := func(name string) *provisionrv1.Member {
		return &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: name}}
	}
	got := slices.Concat(
		expiryWarnings(store.Read(), []*provisionrv1.AuthorityStatus{{Id: "old", Purpose: "tls", Until: inDays(5)}, {Id: "new", Purpose: "tls"}}, now),
		memberWarnings([]*provisionrv1.MemberStatus{
			{Member: server("a"), CertificateExpires: inDays(5)},
			{Member: server("b"), CertificateExpires: inDays(15), BackupError: "denied"},
		}, now))
	want := []string{"token due", "authority old", "server a has not renewed", "backups of server b"}
	if !slices.EqualFunc(got, want, func(e *provisionrv1.Event, part string) bool { return strings.Contains(e.Message, part) }) {
		t.Errorf("warnings %q, want %q", got, want)
	}
}

func TestDataKeyFaultIsToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, to := state.New(), &inbox{}
		if err := newSender(store).commitEvent(t.Context(), &provisionrv1.Event{Reason: "DataKeyFault", Message: "no key"}); err != nil {
			t.Fatal(err)
		}
		runAsLeader(t, store, to)
		runAsLeader(t, store, to)
		if want := []string{"provisionr: no key\n"}; !slices.Equal(to.texts, want) {
			t.Errorf("got %q, want %q", to.texts, want)
		}
	})
}

func TestFailedCheckOfServersIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), warningInterval+time.Second)
		defer cancel()
		w := &Warner{
			Sender:      newSender(state.New()),
			Authorities: func() []*provisionrv1.AuthorityStatus { return nil },
			Members:     func(context.Context) ([]*provisionrv1.MemberStatus, error) { return nil, errors.New("no answer") },
		}
		var log strings.Builder
		w.Logger = slog.New(slog.NewTextHandler(&log, nil))
		if err := w.Run(ctx); !strings.Contains(log.String(), "no answer") {
			t.Errorf("log %q, %v, want the error in the log", log.String(), err)
		}
	})
}

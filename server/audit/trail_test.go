package audit

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// withTrail runs a test in virtual time with a trail that keeps two days.
func withTrail(t *testing.T, test func(*testing.T, *Trail)) {
	synctest.Test(t, func(t *testing.T) {
		trail := New(t.TempDir(), "s1", 2, slog.New(slog.DiscardHandler))
		defer trail.Close()
		test(t, trail)
	})
}

func byAnn(outcome string) *provisionrv1.AuditRecord {
	return &provisionrv1.AuditRecord{Caller: &provisionrv1.Caller{Name: "ann"}, Outcome: outcome}
}

func wantOutcomes(t *testing.T, trail *Trail, caller string, limit int, want string) {
	t.Helper()
	records, err := trail.List(time.Time{}, caller, limit)
	var got []string
	for _, r := range records {
		got = append(got, r.GetOutcome())
	}
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("outcomes %q (%v), want %s", got, err, want)
	}
}

func TestRetention(t *testing.T) {
	withTrail(t, func(t *testing.T, trail *Trail) {
		for _, outcome := range []string{"a", "b", "c", "d"} {
			trail.Append(byAnn(outcome))
			<-time.After(day)
		}
		wantOutcomes(t, trail, "", 9, "b c d")
		wantOutcomes(t, trail, "", 2, "c d")
		<-time.After(1000 * day)
		trail.Append(byAnn("after-clock-jump"))
		wantOutcomes(t, trail, "", 9, "c d after-clock-jump")
	})
}

func TestOneCallerDisplacesNoOther(t *testing.T) {
	withTrail(t, func(t *testing.T, trail *Trail) {
		trail.Append(byAnn("before"))
		for range 200 {
			trail.Append(&provisionrv1.AuditRecord{Target: strings.Repeat("x", anonymousQuota/100)})
		}
		trail.Append(byAnn("after"))
		wantOutcomes(t, trail, "ann", 9, "before after")
		wantOutcomes(t, trail, "", 2, quotaExceeded+" after")
	})
}

func TestPartialLineIsSkipped(t *testing.T) {
	withTrail(t, func(t *testing.T, trail *Trail) {
		if err := os.WriteFile(filepath.Join(trail.dir, time.Now().UTC().Format(fileLayout)), []byte(`{"outc`), 0o600); err != nil {
			t.Fatal(err)
		}
		trail.Append(byAnn("ok"))
		wantOutcomes(t, trail, "", 9, "ok")
	})
}

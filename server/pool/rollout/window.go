package rollout

import (
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/schedule"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Within reports whether now is inside a maintenance window, and otherwise when the next one opens. An empty list is always open.
func Within(windows []*provisionrv1.Window, now time.Time) (open bool, next time.Time) {
	if len(windows) == 0 {
		return true, time.Time{}
	}
	for _, w := range windows {
		zone, err := time.LoadLocation(w.GetTimezone())
		if err != nil {
			zone = time.UTC // Admission rejects unknown time zones.
		}
		// A window may have begun yesterday, and the next begins within a week.
		for day := -1; day <= 7; day++ {
			from, to := windowOn(w, now.In(zone), day)
			switch {
			// No window opens on that day, or it has already closed.
			case from.IsZero(), !now.Before(to):
			case !now.Before(from):
				return true, time.Time{}
			case next.IsZero() || from.Before(next):
				next = from
			}
		}
	}
	return false, next
}

// windowOn returns the window that opens day days after now, or zero times if none does. When daylight saving time ends and a local
// time occurs twice, the first occurrence is used, as in cron. If the start of daylight saving time skips a window entirely, the window
// opens after the gap, for its usual length.
func windowOn(w *provisionrv1.Window, now time.Time, day int) (from, to time.Time) {
	date := schedule.Day(now).AddDate(0, 0, day)
	if days := w.GetDays(); len(days) > 0 && !slices.Contains(days, strings.ToLower(date.Weekday().String()[:3])) {
		return time.Time{}, time.Time{}
	}
	opens, closes := date.Add(sinceMidnight(w.GetFrom())), date.Add(sinceMidnight(w.GetTo()))
	// The window spans midnight.
	if !closes.After(opens) {
		closes = closes.AddDate(0, 0, 1)
	}
	from, to = schedule.When(opens, now.Location()), schedule.When(closes, now.Location())
	if to.Equal(from) {
		to = from.Add(closes.Sub(opens))
	}
	return from, to
}

// sinceMidnight reads a time from 00:00 to 24:00, which admission has checked.
func sinceMidnight(clock string) time.Duration {
	d, _ := time.ParseDuration(strings.Replace(clock, ":", "h", 1) + "m")
	return d
}

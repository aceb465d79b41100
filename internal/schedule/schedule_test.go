package schedule

import (
	"testing"
	"time"
)

func TestNext(t *testing.T) {
	at := time.Date(2026, 3, 28, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ text, zone, want string }{
		{"0 3 * * sun", "", "2026-03-29T03:00:00Z"},
		{"30 22 * * *", "Europe/Berlin", "2026-03-28T22:30:00+01:00"},
		// The night in which Berlin's clocks go from 2 to 3: half past two comes the day after.
		{"30 2 * * *", "Europe/Berlin", "2026-03-30T02:30:00+02:00"},
		{"0 0 30 2 *", "", "0001-01-01T00:00:00Z"},
	} {
		s, err := Parse(c.text, c.zone)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Next(at).Format(time.RFC3339); got != c.want {
			t.Errorf("%s in %q: %s, want %s", c.text, c.zone, got, c.want)
		}
	}
	for _, bad := range [][2]string{{"every day", ""}, {"0 3 * *", ""}, {"0 3 * * *", "Berlin"}, {"0 3 * * *", "Local"}, {"99 3 * * *", ""}, {"TZ=UTC", ""}, {"CRON_TZ=UTC", ""}} {
		if _, err := Parse(bad[0], bad[1]); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}

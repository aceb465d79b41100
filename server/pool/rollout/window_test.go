package rollout

import (
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A maintenance window from..to in local time must stay usable on the day when daylight saving time begins or ends. opens and closes
// are the expected times, with their UTC offsets.
func TestWindowsWhenTheClocksChange(t *testing.T) {
	for _, c := range []struct{ zone, from, to, day, opens, closes string }{
		// The clocks skip from 02:00 to 03:00, so a start or an end within the gap becomes 03:00.
		{"America/New_York", "02:30", "04:00", "2026-03-08", "03:00-04", "04:00-04"},
		{"America/New_York", "01:30", "02:30", "2026-03-08", "01:30-05", "03:00-04"},
		// The whole window is skipped, so it opens after the gap for its usual length.
		{"Europe/Berlin", "02:00", "02:30", "2026-03-29", "03:00+02", "03:30+02"},
		// The hour occurs twice, and the first occurrence is used.
		{"Europe/Berlin", "02:00", "02:30", "2026-10-25", "02:00+02", "02:30+02"},
	} {
		zone, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		day, _ := time.ParseInLocation(time.DateOnly, c.day, zone)
		from, to := windowOn(&provisionrv1.Window{From: c.from, To: c.to}, day, 0)
		if from.Format("15:04Z07") != c.opens || to.Format("15:04Z07") != c.closes {
			t.Errorf("%+v: open from %s to %s", c, from, to)
		}
	}
}

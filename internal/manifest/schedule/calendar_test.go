package schedule

import (
	"strings"
	"testing"
	"time"
)

// calendars maps cron schedules to the expected systemd calendar events, or to "" if the schedule must be rejected.
var calendars = map[string]string{
	"@daily":             "*-*-* 00:00:00",
	"@weekly":            "Sun *-*-* 00:00:00",
	"*/20 9-11 * * *":    "*-*-* 09,10,11:00,20,40:00",
	"5 4 * JAN,jul 7":    "Sun *-01,07-* 04:05:00",
	"5 4 * * fri-sun":    "Fri,Sat,Sun *-*-* 04:05:00",
	"5 4 * * sun-tue":    "Mon,Tue,Sun *-*-* 04:05:00",
	"5 4 * * */3":        "Wed,Sat,Sun *-*-* 04:05:00",
	"30 4 1,15 * 5":      "*-*-01,15 04:30:00; Fri *-*-* 04:30:00",
	"0 0 */10 * mon":     "Mon *-*-01,11,21,31 00:00:00",
	"0 0 29 2 *":         "*-02-29 00:00:00",
	"0 0 30 2 mon":       "Mon *-02-* 00:00:00",
	"0 0 31 2,4 *":       "",
	"0 0 * * 8":          "",
	"60 0 * * *":         "",
	", 0 * * *":          "",
	"@reboot":            "",
	"@every 1h":          "",
	"TZ=UTC 0 0 * *":     "",
	"0 0 * * * /bin/job": "",
}

func TestCalendar(t *testing.T) {
	for text, want := range calendars {
		events, err := Calendar(text)
		if got := strings.Join(events, "; "); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

// In 2026, Berlin's clocks skip 02:00 to 03:00 on Sunday, March 29, and repeat that hour on October 25. Extra systemd events are needed
// for a fixed time in the skipped hour, and for a wildcard schedule in the repeated hour.
func TestClockChanges(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	from := time.Date(2026, 1, 1, 0, 0, 0, 0, berlin)
	for text, want := range map[string]string{
		"30 2 * * *":   "2026-03-29 01:00:00 UTC",
		"30 2 * * mon": "",
		"30 4 * * *":   "",
		"*/20 * * * *": "2026-10-25 01:00,20,40:00 UTC",
	} {
		if events, err := ClockChanges(text, from, from.AddDate(1, 0, 0)); err != nil || strings.Join(events, "; ") != want {
			t.Errorf("%q: got %q, %v, want %q", text, events, err, want)
		}
	}
}

// FuzzCalendar checks that no input can inject text into a systemd unit file.
func FuzzCalendar(f *testing.F) {
	for text := range calendars {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		events, _ := Calendar(text)
		if all := strings.Join(events, ""); strings.Trim(all, "0123456789*-:, MonTueWdhFriSat") != "" {
			t.Errorf("%q gives %q", text, events)
		}
	})
}

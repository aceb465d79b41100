package schedule

import (
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// Calendar translates a schedule of crontab(5) into calendar events of systemd.time(7), one of which matches whenever it does.
func Calendar(text string) ([]string, error) {
	f, err := parseFields(text)
	if err != nil {
		return nil, err
	}
	if f.never() {
		return nil, errs.New(errs.Invalid, "%q names a date that never comes", text).WithHint("the day of the month comes before the month")
	}
	event := func(days, dates string) string {
		return days + "*-" + list(f.months, 1, 12) + "-" + dates + " " + list(f.hours, 0, 23) + ":" + list(f.minutes, 0, 59) + ":00"
	}
	switch days, dates := dayNames(f.weekdays), list(f.dates, 1, 31); {
	case !f.either:
		return []string{event(days, dates)}, nil
	case f.hasDate():
		return []string{event("", dates), event(days, "*")}, nil
	default:
		return []string{event(days, "*")}, nil
	}
}

// ClockChanges returns calendar events for the times between from and to at which cron runs a schedule in from's zone, but systemd does
// not run its [Calendar]: after a gap that swallowed a fixed time, and in the second pass of an hour that is repeated.
func ClockChanges(text string, from, to time.Time) (events []string, err error) {
	s := Schedule{zone: from.Location()}
	if s.fields, err = parseFields(text); err != nil {
		return nil, err
	}
	for _, t := period(from); !t.IsZero() && t.Before(to); _, t = period(t) {
		until := t.Add(-shiftAt(t))
		if s.fixed && until.Before(t) {
			until = t.Add(time.Minute)
		}
		var hour string
		for at := s.Next(t.Add(-time.Second)); at.Before(until); at = s.Next(at) {
			if same := at.UTC().Format("2006-01-02 15:"); same == hour {
				events[len(events)-1] = strings.Replace(events[len(events)-1], ":00 UTC", at.UTC().Format(",04:00 UTC"), 1)
			} else {
				hour, events = same, append(events, at.UTC().Format("2006-01-02 15:04:00 UTC"))
			}
		}
	}
	return events, nil
}

// list writes a set of numbers, or a star if it has all from first to last.
func list(set uint64, first, last int) string {
	var numbers []string
	for n := first; n <= last; n++ {
		if has(set, n) {
			numbers = append(numbers, fmt.Sprintf("%02d", n))
		}
	}
	if len(numbers) == last-first+1 {
		return "*"
	}
	return strings.Join(numbers, ",")
}

// dayNames writes a set of days and a space, or nothing if it has the whole week.
func dayNames(set uint64) string {
	var names []string
	for day := 1; day <= 7; day++ {
		if has(set, day%7) {
			names = append(names, time.Weekday(day % 7).String()[:3])
		}
	}
	if len(names) == 7 {
		return ""
	}
	return strings.Join(names, ",") + " "
}

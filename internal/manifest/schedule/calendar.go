package schedule

import (
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// Calendar translates a crontab(5) schedule into systemd.time(7) calendar events that together match the same times. For example, "30 4
// * * 5" becomes "Fri *-*-* 04:30:00".
func Calendar(text string) ([]string, error) {
	f, err := parseFields(text)
	if err != nil {
		return nil, err
	}
	if f.never() {
		return nil, errs.New(errs.Invalid, "%q names a date that never comes", text).WithHint("the day of the month comes before the month")
	}
	event := func(days, dates string) string {
		return days + "*-" + formatSet(f.months, 1, 12) + "-" + dates + " " + formatSet(f.hours, 0, 23) + ":" + formatSet(f.minutes, 0, 59) + ":00"
	}
	switch days, dates := dayNames(f.weekdays), formatSet(f.dates, 1, 31); {
	case !f.either:
		return []string{event(days, dates)}, nil
	case f.hasDate():
		return []string{event("", dates), event(days, "*")}, nil
	default:
		return []string{event(days, "*")}, nil
	}
}

// ClockChanges returns extra calendar events that make systemd behave like cron when daylight saving time changes between from and to,
// in from's time zone. Unlike systemd, cron runs a skipped fixed time right after the clocks go forward, and runs a wildcard schedule
// again during a repeated hour.
func ClockChanges(text string, from, to time.Time) (events []string, err error) {
	s := Schedule{zone: from.Location()}
	if s.fields, err = parseFields(text); err != nil {
		return nil, err
	}
	for _, t := offsetBounds(from); !t.IsZero() && t.Before(to); _, t = offsetBounds(t) {
		until := t.Add(-shiftAt(t))
		if s.fixed && until.Before(t) {
			until = t.Add(time.Minute)
		}
		// Times in the same hour share one event, such as "2026-10-25 01:00,20,40:00 UTC".
		var lastHour string
		for at := s.Next(t.Add(-time.Second)); at.Before(until); at = s.Next(at) {
			if thisHour := at.UTC().Format("2006-01-02 15:"); thisHour == lastHour {
				events[len(events)-1] = strings.Replace(events[len(events)-1], ":00 UTC", at.UTC().Format(",04:00 UTC"), 1)
			} else {
				lastHour, events = thisHour, append(events, at.UTC().Format("2006-01-02 15:04:00 UTC"))
			}
		}
	}
	return events, nil
}

// formatSet formats a bit set as comma-separated numbers, or as "*" if it contains every number from first to last.
func formatSet(set uint64, first, last int) string {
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

// dayNames formats a set of weekdays like "Mon,Tue ", with a trailing space, or returns "" for the whole week.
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

// Package schedule reads recurring schedules as crontab(5) writes them, and finds their times as cron(8) does.
package schedule

import (
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/provisionr/provisionr/internal/errs"
)

const (
	// horizon is how many years ahead a time is looked for. February 29 falls on every day of the week within 40.
	horizon = 41
	// maxShift is the largest change of the clock that cron makes up for.
	maxShift = 3 * time.Hour
)

// Schedule is a set of times.
type Schedule struct {
	fields
	// every, if set, replaces the fields.
	every cron.Schedule
	zone  *time.Location
}

// Parse reads five fields, a name such as @daily, or "@every DURATION", in a time zone, by default UTC.
func Parse(text, timezone string) (s Schedule, err error) {
	if s.zone, err = time.LoadLocation(timezone); err != nil || timezone == "Local" {
		return Schedule{}, errs.New(errs.Invalid, "there is no time zone %q", timezone).WithHint("for example Europe/Berlin")
	}
	if !strings.HasPrefix(text, "@every ") {
		s.fields, err = parseFields(text)
	} else if s.every, err = cron.ParseStandard(text); err != nil {
		err = invalid(text, err.Error())
	}
	return s, err
}

// In returns the schedule in another time zone.
func (s Schedule) In(zone *time.Location) Schedule {
	s.zone = zone
	return s
}

// WithOldDays returns the schedule of that text as 0.2.0 combined its day fields: a star with a step did not count as a star.
func (s Schedule) WithOldDays(text string) Schedule {
	const star = 1 << 63 // The library's mark.
	if s.minutes == 0 {  // The text has no fields.
		return s
	}
	if old, _ := sets(text); old != nil {
		s.either = (old.Dom|old.Dow)&star == 0
	}
	return s
}

// Newer reports whether 0.2.0 refuses a schedule that [Parse] accepts.
func Newer(text string) bool {
	if _, err := parseFields(text); err != nil {
		return false
	}
	_, err := cron.ParseStandard(text)
	return err != nil
}

// Next returns the first scheduled time after the given one, or the zero time if there is none. A fixed time of day comes once when the
// clocks go back, and right after the gap when they go forward. A schedule with a star in its minute or hour follows the clock.
func (s Schedule) Next(after time.Time) time.Time {
	if s.every != nil {
		return s.every.Next(after.In(s.zone))
	}
	for t := after.Truncate(time.Minute).Add(time.Minute).In(s.zone); t.Year() <= after.Year()+horizon; {
		began, ends := period(t)
		from := wallClock(t)
		if shift := shiftAt(began); s.fixed && shift != 0 && shift.Abs() <= maxShift {
			// The wall clock had reached this when it was changed.
			if reached := wallClock(began).Add(-shift); t.Equal(began) || from.Before(reached) {
				from = reached
			}
		}
		wall := s.first(from)
		if wall.IsZero() {
			break
		}
		if at := t.Add(max(0, wall.Sub(wallClock(t)))); ends.IsZero() || at.Before(ends) {
			return at
		}
		t = ends
	}
	return time.Time{}
}

// Package schedule parses recurring schedules in crontab(5) syntax.
package schedule

import (
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/provisionr/provisionr/internal/errs"
)

// Schedule is a set of times.
type Schedule struct {
	times cron.Schedule
	zone  *time.Location
}

// Parse reads five fields (minute, hour, day of month, month, day of week) in a time zone, by default UTC.
func Parse(text, timezone string) (Schedule, error) {
	zone, err := time.LoadLocation(timezone)
	if err != nil || timezone == "Local" {
		return Schedule{}, errs.New(errs.Invalid, "there is no time zone %q", timezone).WithHint("for example Europe/Berlin")
	}
	// The library accepts a TZ= prefix, and panics if no space follows it.
	if strings.Contains(text, "=") {
		return Schedule{}, errs.New(errs.Invalid, "%q is not a schedule", text).WithHint("put the time zone in the timezone field")
	}
	times, err := cron.ParseStandard(text)
	if err != nil {
		return Schedule{}, errs.New(errs.Invalid, "%q is not a schedule: %w", text, err).
			WithHint(`for example "0 3 * * sun": minute, hour, day of the month, month, day of the week`)
	}
	return Schedule{times, zone}, nil
}

// Next returns the first scheduled time after the given one, or the zero time if there is none.
func (s Schedule) Next(after time.Time) time.Time { return s.times.Next(after.In(s.zone)) }

package schedule

import (
	"math/bits"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/provisionr/provisionr/internal/errs"
)

// nicknames are those of crontab(5), except @reboot.
var nicknames = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

// dayNumbers writes days of the week as numbers from 0 to 7. A range that ends on Sunday ends at 7.
var dayNumbers = strings.NewReplacer(
	"*", "0-7", "sun-sun", "0", "-sun", "-7", "sun", "0", "mon", "1", "tue", "2", "wed", "3", "thu", "4", "fri", "5", "sat", "6",
)

// fields are the five fields of a cron schedule, as bit sets. None is empty. dates are the days of the month.
type fields struct {
	minutes, hours, dates, months, weekdays uint64
	// either is true if a day needs to match only one of dates and weekdays. That is cron's rule if neither field begins with a star.
	either bool
	// fixed means that neither the minute nor the hour begins with a star.
	fixed bool
}

func invalid(text, why string) error {
	return errs.New(errs.Invalid, "%q is not a schedule: %s", text, why).
		WithHint(`for example @daily, or "0 3 * * sun": minute, hour, day of the month, month, day of the week`)
}

func parseFields(text string) (fields, error) {
	words := strings.Fields(strings.ToLower(text))
	if len(words) == 1 {
		words = strings.Fields(nicknames[words[0]])
	}
	switch {
	case strings.Contains(text, "="): // The library would read a TZ= prefix.
		return fields{}, invalid(text, "the time zone has a field of its own")
	case len(words) != 5 || words[0][0] == '@':
		return fields{}, invalid(text, "it is neither five fields nor a name from @hourly to @yearly")
	}
	s, err := parseBitSets(strings.Join(words[:4], " ") + " *")
	if err != nil {
		return fields{}, invalid(text, strings.Split(err.Error(), ": strconv.")[0])
	}
	star := func(i int) bool { return words[i][0] == '*' || words[i][0] == '?' }
	f := fields{
		minutes: s.Minute, hours: s.Hour, dates: s.Dom, months: s.Month, weekdays: weekdaysOf(words[4]),
		either: !star(2) && !star(4),
		fixed:  !star(0) && !star(1),
	}
	switch {
	case f.weekdays == 0:
		return fields{}, invalid(text, "the days of the week are 0 to 7, or sun to sat, and a range cannot pass Sunday")
	case f.minutes == 0 || f.hours == 0 || f.dates == 0 || f.months == 0:
		return fields{}, invalid(text, "a field is empty")
	}
	return f, nil
}

// parseBitSets parses five fields.
func parseBitSets(words string) (*cron.SpecSchedule, error) {
	parsed, err := cron.ParseStandard(words)
	s, _ := parsed.(*cron.SpecSchedule)
	return s, err
}

// weekdaysOf returns the days from 0 to 6 that a field names, or none if it is invalid.
func weekdaysOf(field string) uint64 {
	const week = 1<<7 - 1
	if s, err := parseBitSets("* * * * " + field); err == nil {
		return s.Dow & week
	}
	// The library rejects 7 for Sunday, so parse the field in the position of the hours, and fold bit 7 into bit 0.
	s, err := parseBitSets("* " + dayNumbers.Replace(field) + " * * *")
	if err != nil || s.Hour>>8 != 0 {
		return 0
	}
	return (s.Hour | s.Hour>>7) & week
}

// never reports whether no day matches.
func (f fields) never() bool { return !f.either && !f.hasDate() }

// hasDate reports whether one of the months has one of the dates, at least in a leap year.
func (f fields) hasDate() bool {
	first := bits.TrailingZeros64(f.dates)
	for month := time.January; month <= time.December; month++ {
		// 2000 was a leap year. time.Date moves a day that the month lacks into the next month.
		if has(f.months, month) && time.Date(2000, month, first, 0, 0, 0, 0, time.UTC).Month() == month {
			return true
		}
	}
	return false
}

func has[N ~int](set uint64, n N) bool { return set&(1<<n) != 0 }

// firstMatch returns the first matching wall-clock time at or after t, or zero.
func (f fields) firstMatch(t time.Time) time.Time {
	if f.never() {
		return time.Time{}
	}
	for last := t.Year() + horizon; t.Year() <= last; {
		date, weekday := has(f.dates, t.Day()), has(f.weekdays, t.Weekday())
		day := date && weekday
		if f.either {
			day = date || weekday
		}
		switch {
		case !day || !has(f.months, t.Month()):
			t = t.Truncate(24 * time.Hour).Add(24 * time.Hour)
		case !has(f.hours, t.Hour()):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !has(f.minutes, t.Minute()):
			t = t.Add(time.Minute)
		default:
			return t
		}
	}
	return time.Time{}
}

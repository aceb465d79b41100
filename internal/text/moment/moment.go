// Package moment reads durations and past times as people type them. It is pure.
package moment

import (
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

var days = regexp.MustCompile(`^(\d+(?:\.\d+)?)d(\d.*)?$`)

// Duration reads Go's durations, which may begin with days of 24 hours, as in 7d or 1d12h.
func Duration(text string) (time.Duration, error) {
	bad := errs.New(errs.Invalid, "%q is not a duration", text).WithHint("give a number and its unit, such as 90s, 15m, 2h or 7d")
	var whole float64
	if parts := days.FindStringSubmatch(text); parts != nil {
		n, _ := strconv.ParseFloat(parts[1], 64) // Too large a number is infinite, and refused below.
		whole, text = n*float64(24*time.Hour), "0"+parts[2]
	}
	rest, err := time.ParseDuration(text)
	if err != nil || whole > 0 && whole+float64(rest) >= math.MaxInt64 {
		return 0, bad
	}
	return time.Duration(whole) + rest, nil
}

var (
	dated  = []string{time.RFC3339, "2006-01-02T15:04:05-0700", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateTime, "2006-01-02 15:04", time.DateOnly}
	ofADay = []string{time.TimeOnly, "15:04"}
)

// Parse reads a duration before now, a date with or without a time, or a time of day within the last 24 hours. Without a zone, it is
// in that of now.
func Parse(text string, now time.Time) (time.Time, error) {
	if d, err := Duration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range dated {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	for _, layout := range ofADay {
		if clock, err := time.Parse(layout, text); err == nil {
			t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
			return t, nil
		}
	}
	return time.Time{}, errs.New(errs.Invalid, "%q is neither a duration nor a time", text).
		WithHint(`for example 15m, 2h, 7d, 14:30, 2026-01-31 or "2026-01-31 14:30"`)
}

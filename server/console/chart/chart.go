package chart

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/provisionr/provisionr/server/console/format"
)

// percent returns part as a percentage of whole, rounded to two decimals. It returns 0 if whole is 0.
func percent[N ~int | ~int64 | ~uint64](part, whole N) float64 {
	if whole == 0 {
		return 0
	}
	return math.Round(10000*float64(part)/float64(whole)) / 100
}

// Area is an area chart of values at equal intervals, ending at the current time.
type Area struct {
	Title string
	// Path is the upper edge, as SVG path data in a box of 100 by 100.
	Path      string
	Max, Last uint64
	// Span is the time that the chart covers.
	Span string
}

// NewArea draws values, of which there must be at least one.
func NewArea(title string, values []uint64, span time.Duration) Area {
	c := Area{Title: title, Max: max(1, slices.Max(values)), Last: values[len(values)-1], Span: format.Duration(span)}
	c.Path = fmt.Sprintf("M0 %g", percent(c.Max-values[0], c.Max))
	for i := 1; i < len(values); i++ {
		if values[i] != values[i-1] {
			c.Path += fmt.Sprintf("H%gV%g", percent(i, len(values)), percent(c.Max-values[i], c.Max))
		}
	}
	c.Path += "H100"
	return c
}

// A Bar is one row of a horizontal chart of time ranges.
type Bar struct {
	Label, Value, Tone string
	from, to           time.Duration
	// X and Width are percentages, set by [placeBars].
	X, Width float64
}

// placeBars puts bars on an axis from low to high. Even an empty range stays visible.
func placeBars(bars []Bar, low, high time.Duration) []Bar {
	for i := range bars {
		b := &bars[i]
		b.Width = max(1, percent(b.to-b.from, high-low))
		b.X = min(percent(b.from-low, high-low), 100-b.Width)
	}
	return bars
}

package text

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// These are the spellings of false and true in YAML, JSON, Go's templates, shells, PostgreSQL, Python, PowerShell and systemd.
var (
	falseWords = []string{
		"", "false", "f", "no", "n", "off", "disabled", "$false", "null", "nil", "none", "~", "undefined", "<nil>", "<no value>", "[]", "{}", "map[]",
	}
	trueWords = []string{"true", "t", "yes", "y", "on", "enabled", "$true"}
)

// Truth interprets s as a boolean, ignoring case and surrounding quotes. A number is true unless it is zero. If s is not a recognised
// spelling, or has several lines that disagree, value is true and known is false.
func Truth(s string) (value, known bool) {
	var values []bool
	for line := range strings.SplitSeq(strings.TrimSpace(s), "\n") {
		word := strings.ToLower(strings.Trim(line, " \t\r\"'"))
		n, err := strconv.ParseFloat(word, 64)
		switch {
		case err == nil && !math.IsNaN(n):
			values = append(values, n != 0)
		case slices.Contains(trueWords, word), slices.Contains(falseWords, word):
			values = append(values, slices.Contains(trueWords, word))
		default:
			return true, false
		}
	}
	return slices.Contains(values, true), len(slices.Compact(values)) == 1
}

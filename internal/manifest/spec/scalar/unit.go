package scalar

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	amount = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) ?([KMGT])(?:i?B)?$`)
	period = regexp.MustCompile(`([0-9]+(?:\.[0-9]+)?) ?([a-z\x{b5}]+)[ ,]*`)
)

// units maps common spellings to the units of time.ParseDuration.
var units = map[string]string{
	"sec": "s", "secs": "s", "second": "s", "seconds": "s", "min": "m", "mins": "m", "minute": "m", "minutes": "m",
	"hr": "h", "hrs": "h", "hour": "h", "hours": "h",
}

// unitOf returns the unit in a field's name, or "".
func unitOf(f protoreflect.FieldDescriptor) string {
	switch name := string(f.Name()); {
	case strings.HasSuffix(name, "_mib"):
		return "MiB"
	case strings.HasSuffix(name, "_gib"):
		return "GiB"
	}
	return ""
}

// inUnit converts an amount such as 2G or 512 MiB to the field's unit. All units are binary: 2GB is 2 GiB.
func inUnit(text string, f protoreflect.FieldDescriptor) (string, bool) {
	unit, m := unitOf(f), amount.FindStringSubmatch(text)
	if unit == "" || m == nil {
		return "", false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		return "", false
	}
	n = math.Ldexp(n, 10*(strings.Index("KMGT", m[2])-strings.Index("KMGT", unit[:1])))
	if n != math.Trunc(n) || n >= 1<<53 {
		return "", false
	}
	return strconv.FormatFloat(n, 'f', 0, 64), true
}

// parseDuration extends time.ParseDuration to forms such as 5 min, 2 hours and 3d.
func parseDuration(text string) (time.Duration, error) {
	v, err := time.ParseDuration(text)
	if err == nil || period.ReplaceAllString(text, "") != "" {
		return v, err
	}
	var out strings.Builder
	for _, m := range period.FindAllStringSubmatch(text, -1) {
		switch unit := m[2]; {
		case unit == "d" || unit == "day" || unit == "days":
			days, convErr := strconv.ParseFloat(m[1], 64)
			if convErr != nil {
				return 0, convErr
			}
			out.WriteString(strconv.FormatFloat(24*days, 'f', -1, 64) + "h")
		case units[unit] != "":
			out.WriteString(m[1] + units[unit])
		default:
			out.WriteString(m[1] + unit)
		}
	}
	return time.ParseDuration(out.String())
}

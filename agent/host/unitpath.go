package host

import (
	"fmt"
	"strings"
)

// UnitForPath returns the unit name for a path, such as data-x.mount for "/data/x" and "mount" (systemd-escape --path).
func UnitForPath(path, ending string) string {
	trimmed := strings.Join(strings.FieldsFunc(path, func(r rune) bool { return r == '/' }), "/")
	if trimmed == "" {
		return "-." + ending
	}
	var b strings.Builder
	for i := range len(trimmed) {
		c := trimmed[i]
		switch {
		case c == '/':
			b.WriteByte('-')
		case c == '.' && i > 0, c == '_', c == ':', c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z':
			b.WriteByte(c)
		default:
			fmt.Fprintf(&b, `\x%02x`, c)
		}
	}
	return b.String() + "." + ending
}

// IsTemplate reports whether a unit is a template, such as worker@.service. Only its instances can run.
func IsTemplate(unit string) bool { return strings.Contains(unit, "@.") }

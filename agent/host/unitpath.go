package host

import (
	"strings"

	"github.com/coreos/go-systemd/v22/unit"
)

// UnitForPath returns the unit name for a path, such as data-x.mount for "/data/x" and "mount" (systemd-escape --path).
func UnitForPath(path, ending string) string {
	return unit.UnitNamePathEscape(path) + "." + ending
}

// PathForUnit is the inverse of UnitForPath.
func PathForUnit(name, ending string) string {
	return unit.UnitNamePathUnescape(strings.TrimSuffix(name, "."+ending))
}

// IsTemplate reports whether a unit is a template, such as worker@.service. Only its instances can run.
func IsTemplate(name string) bool { return strings.Contains(name, "@.") }

package desired

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// addLimits compiles an account's limits into a file for its logins and a drop-in for each of its services, because systemd does not
// read limits.conf(5). A limit that a unit sets itself is left alone.
func addLimits(c *agentv1.PoolComponent, u *provisionrv1.UserAccount) {
	names := slices.Sorted(maps.Keys(u.GetLimits()))
	if len(names) == 0 {
		return
	}
	var logins []byte
	for _, name := range names {
		logins = fmt.Appendf(logins, "%s - %s %s\n", u.GetName(), name, u.Limits[name])
	}
	c.Files = append(c.Files, &agentv1.File{Path: spec.LimitsFile(u.GetName()), Source: &agentv1.File_Content{Content: logins}})
	for _, s := range c.Services {
		unit := s.GetContent() + "\n" + s.GetOverride()
		if unitSetting(unit, "User") != u.GetName() {
			continue
		}
		dropIn := "[Service]\n"
		for _, name := range names {
			if key := "Limit" + strings.ToUpper(name); unitSetting(unit, key) == "" {
				dropIn += key + "=" + systemdLimit(name, u.Limits[name]) + "\n"
			}
		}
		s.Override = new(dropIn + s.GetOverride())
	}
}

// systemdLimit converts a value from limits.conf(5), where sizes are in KiB, to systemd.exec(5).
func systemdLimit(name, value string) string {
	switch {
	case value == "unlimited":
		return "infinity"
	case name == "nofile", name == "nproc":
		return value
	}
	return value + "K"
}

// unitSetting returns the last value of a key in a unit file.
func unitSetting(unit, key string) (value string) {
	for line := range strings.Lines(unit) {
		if k, v, _ := strings.Cut(line, "="); strings.TrimSpace(k) == key {
			value = strings.TrimSpace(v)
		}
	}
	return value
}

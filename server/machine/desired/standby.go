package desired

import (
	"path"
	"slices"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// standBy turns a pool component into that of a machine which must not serve: the same files and packages, with the services stopped
// and without what needs them.
func standBy(c *agentv1.PoolComponent) {
	for _, s := range c.Services {
		if s.Running && !partOfSystem(s.Name) {
			s.Running, s.Enabled = false, false
		}
		s.WaitFor, s.Initialize = nil, nil
	}
	c.Commands = slices.DeleteFunc(c.Commands, func(v *agentv1.Command) bool { return len(v.After) > 0 || v.FirstOnly })
	c.Checks, c.Profiles, c.PublishedPorts = nil, nil, nil
	if c.Backups != nil {
		c.Backups.Standby = true
	}
}

// partOfSystem reports whether a unit holds data, or is one that a machine's own proofs need.
func partOfSystem(unit string) bool {
	return slices.Contains([]string{".mount", ".automount", ".swap", ".slice"}, path.Ext(unit)) || strings.HasPrefix(unit, "systemd-") ||
		slices.Contains([]string{"ssh", "sshd", "chrony", "chronyd", "dbus", "networkmanager"}, strings.ToLower(strings.TrimSuffix(unit, path.Ext(unit))))
}

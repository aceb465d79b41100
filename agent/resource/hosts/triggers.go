package hosts

import "github.com/provisionr/provisionr/agent/converge"

// Triggers implements converge.Triggered. The kernel's host name raises no inotify event, so the full check covers it.
func (r *hostname) Triggers() []converge.Trigger {
	return []converge.Trigger{{Kind: converge.OnFile, Name: r.file.Path}}
}

// Triggers implements converge.Triggered.
func (r *table) Triggers() []converge.Trigger {
	return []converge.Trigger{{Kind: converge.OnFile, Name: hostsPath}}
}

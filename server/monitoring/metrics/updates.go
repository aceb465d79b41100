package metrics

import (
	"github.com/provisionr/provisionr/internal/status/updates"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// collectUpdates adds the samples about a machine's pending package updates. list is nil if the agent did not report them. A count of 0
// is omitted if it is unreliable, for example because the package lists are old.
func collectUpdates(out samples, list *agentv1.UpdateList) {
	known := updates.Doubt(list) == ""
	out.add("machine_updates_known", "Whether the machine has counted its updates from current package lists.", oneIf(known))
	if list == nil {
		return
	}
	if known || list.Pending > 0 {
		out.add("machine_updates_pending", "Packages with a pending update.", float64(list.Pending))
	}
	if known || list.Security > 0 {
		out.add("machine_security_updates_pending", "Packages with a pending security update.", float64(list.Security))
	}
	if list.ListsAge != nil {
		out.add("machine_package_lists_age_seconds", "The age of the oldest package list.", list.ListsAge.AsDuration().Seconds())
	}
	out.add("machine_restarts_pending", "Units that run a replaced program or library.", float64(len(list.Restarts)))
}

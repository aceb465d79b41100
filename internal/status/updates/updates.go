// Package updates classifies and describes the pending package updates of machines. The API, the metrics, the CLI and the console all
// use it.
//
// A machine whose response is missing or may be incomplete is never reported as having no pending update.
package updates

import (
	"time"

	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The values of MachineUpdates.state.
const (
	Older        = "older"
	Security     = "security update pending"
	Pending      = "update pending"
	Unknown      = "unknown"
	Restart      = "restart pending"
	NotInstalled = "not installed"
	NotOlder     = "not older"
	NoSecurity   = "no security update pending"
	None         = "no update pending"
)

const (
	// MaxPackages is the maximum number of packages that are read from one agent's response.
	MaxPackages = 2000
	// MaxText bounds each text from an agent, in bytes.
	MaxText     = 255
	maxRestarts = 32
	day         = 24 * time.Hour
	// staleAfter is the time for which Debian's security suite declares its lists valid.
	staleAfter = 7 * day

	noLists  = "package lists are missing"
	oldLists = "package lists are over a week old"
)

// Doubt returns the reason why a list of updates may be incomplete, or "" if it is reliable. The list may be nil.
func Doubt(list *agentv1.UpdateList) string {
	switch age := list.GetListsAge().AsDuration(); {
	case list.GetError() != "":
		return text.Clip(list.GetError(), MaxText)
	case list.GetListsAge() == nil:
		return noLists
	case age > staleAfter:
		return oldLists
	case age < -time.Hour:
		return "package lists are newer than its clock"
	}
	return ""
}

// Judge converts an agent's response to the query q into the API's form, truncates its texts, and determines the machine's update
// state. It leaves the machine's name and pool empty.
func Judge(q *agentv1.ListUpdates, list *agentv1.UpdateList, rebootRequired bool) *provisionrv1.MachineUpdates {
	m := &provisionrv1.MachineUpdates{Pending: list.Pending, Security: list.Security, RebootRequired: rebootRequired}
	if list.ListsAge.IsValid() {
		m.ListsAge = list.ListsAge
	}
	for _, r := range list.Restarts[:min(len(list.Restarts), maxRestarts)] {
		m.Restarts = append(m.Restarts, &provisionrv1.PendingRestart{Unit: text.Clip(r.GetUnit(), MaxText), File: text.Clip(r.GetFile(), MaxText)})
	}
	compares := q.GetOlderThan() != "" // The query compares the installed version with a given version.
	absent := q.GetPackage() != "" && len(list.Packages) == 0
	// Stale package lists do not matter if the result depends only on the installed packages.
	if !compares && !absent {
		m.Unknown = Doubt(list)
	}
	switch {
	case list.Older > 0:
		m.State = Older
	case list.Security > 0 && !compares:
		m.State = Security
	case list.Pending > 0 && !compares:
		m.State = Pending
	case m.Unknown != "":
		m.State = Unknown
	case absent:
		m.State = NotInstalled
	case len(m.Restarts) > 0 || rebootRequired:
		m.State = Restart
	case compares:
		m.State = NotOlder
	case q.GetSecurity():
		m.State = NoSecurity
	default:
		m.State = None
	}
	return m
}

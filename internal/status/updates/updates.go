// Package updates judges and words machines' pending updates, for the API, the metrics, the command line and the console alike.
//
// A machine whose answer is missing or may be incomplete is never said to have no update pending.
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
	// MaxPackages bounds the packages that are taken from one answer.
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

// Doubt says why more updates may be pending than a list has, or returns "". The list may be nil.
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

// Judge converts and truncates an agent's answer to a question. It leaves the machine's name and pool empty.
func Judge(q *agentv1.ListUpdates, list *agentv1.UpdateList, rebootRequired bool) *provisionrv1.MachineUpdates {
	m := &provisionrv1.MachineUpdates{Pending: list.Pending, Security: list.Security, RebootRequired: rebootRequired}
	if list.ListsAge.IsValid() {
		m.ListsAge = list.ListsAge
	}
	for _, r := range list.Restarts[:min(len(list.Restarts), maxRestarts)] {
		m.Restarts = append(m.Restarts, &provisionrv1.PendingRestart{Unit: text.Clip(r.GetUnit(), MaxText), File: text.Clip(r.GetFile(), MaxText)})
	}
	compares, absent := q.GetOlderThan() != "", q.GetPackage() != "" && len(list.Packages) == 0
	// What is installed does not depend on the package lists.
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

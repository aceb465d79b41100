package event

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// audience says who sees an event. Admins see all events whole.
type audience int

const (
	// Nobody else sees the event. This is the zero value, so it also holds for an event that another release declared and this one does not.
	admins audience = iota
	// Everybody who may see the event's subject sees the event.
	viewers
	// Viewers see the event, but not its message, which names users or credentials.
	viewersWithoutMessage
	// Viewers see the event if it names an object of one of the listedKinds.
	viewersOfObject
)

// listedKinds are the kinds of objects that viewers may list, apart from pools and machines.
var listedKinds = []string{"network", "provider", "secret", "vpn", "vpn-peer", "workflow", "zone"}

// ForAdmins reports whether only admins may see e. Others also need a role on its subject, which the caller checks.
func ForAdmins(e *provisionrv1.Event) bool {
	switch table[e.GetReason()].audience {
	case viewers, viewersWithoutMessage:
		return false
	case viewersOfObject:
		// An event of an earlier release has no subject until the upgrade is finished, and is hidden until then.
		kind, _, _ := strings.Cut(e.GetSubject(), "/")
		return !slices.Contains(listedKinds, kind)
	}
	return true
}

// Redacted returns e as those who are not admins may see it. It does not modify e.
func Redacted(e *provisionrv1.Event) *provisionrv1.Event {
	if table[e.GetReason()].audience != viewersWithoutMessage {
		return e
	}
	e = proto.CloneOf(e)
	e.Message = "only admins can see the details"
	return e
}

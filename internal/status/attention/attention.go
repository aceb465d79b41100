// Package attention finds the problems that need an operator's attention. The console and `provisionr status` both display them.
package attention

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Warning is the State of a concern that is not an outage, such as a problem on a machine that stays in service.
const Warning = "warning"

// A Concern is a problem or a pending decision that needs an operator's attention.
type Concern struct {
	State, Title, Detail string
	// Since is when the concern began, or nil if that is unknown.
	Since *timestamppb.Timestamp
	// URL is the console page that explains the concern. It also serves as the concern's identifier.
	URL string
	// Command is a CLI command that fixes the problem, or else shows more about it.
	Command string
	// Failure, if set, is displayed instead of Detail.
	Failure *provisionrv1.SlotFailure
	// Machine is the name of the machine that the concern is about, if any. Title then begins with this name.
	Machine string
}

// Shows reports whether the concern already displays the failure f, so that a screen need not repeat it.
func (c Concern) Shows(f *provisionrv1.SlotFailure) bool {
	return c.Failure.GetSlot() == f.GetSlot() && findings.Alike(c.Failure.GetFailure(), f.GetFailure())
}

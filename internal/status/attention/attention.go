// Package attention decides what needs a person, for the console and for `provisionr status` alike.
package attention

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Warning is the state of a concern about a machine that stays in service.
const Warning = "warning"

// A Concern is something that needs a person.
type Concern struct {
	State, Title, Detail string
	// Since is nil if it is unknown.
	Since *timestamppb.Timestamp
	// URL is the console's page that explains it, and identifies the concern.
	URL string
	// Command mends it, or else shows more.
	Command string
	// Failure, if set, replaces the detail.
	Failure *provisionrv1.SlotFailure
	// Machine is set if the concern is about one. The title begins with it.
	Machine string
}

// Shows reports whether the concern shows a failure, so that a screen need not repeat it.
func (c Concern) Shows(f *provisionrv1.SlotFailure) bool {
	return c.Failure.GetSlot() == f.GetSlot() && findings.Alike(c.Failure.GetFailure(), f.GetFailure())
}

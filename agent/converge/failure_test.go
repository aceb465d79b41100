package converge

import (
	"errors"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

// A failure's Next field tells the operator what happens next. It is the error's hint if there is one, and otherwise a default text
// about retries.
func TestFailureOfAStepCarriesItsHint(t *testing.T) {
	for next, err := range map[string]error{
		"add package zstd to the pool":                  errs.New(errs.Internal, "cannot decompress").WithHint("add package zstd to the pool"),
		"the agent tries again, at least once a minute": errors.New("cannot decompress"),
	} {
		if f := (&Outcome{Resource: "download//opt/app", Err: err}).Failure(); f.GetNext() != next {
			t.Errorf("next is %q, want %q", f.GetNext(), next)
		}
	}
}

package cli

import (
	"fmt"
	"io"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/internal/findings"
)

// writeFailure prints a failure: its cause first and alone, and the rest indented below it.
func writeFailure(w io.Writer, slot string, f *provisionrv1.Failure) {
	on := colours(w)
	fmt.Fprintln(w, red.paint(clean(findings.Headline(slot, f)), on))
	if f.GetSince() != nil {
		writeDetail(w, "since", age(f.GetSince())+" ago")
	}
	for _, line := range f.GetEvidence() {
		fmt.Fprintf(w, "     %s %s\n", dim.paint("|", on), clean(line))
	}
	writeDetail(w, "next", f.GetNext())
	writeDetail(w, "run", f.GetCommand())
}

// writeDetail prints a value below a failure, unless it is empty.
func writeDetail(w io.Writer, name, value string) {
	if value != "" {
		fmt.Fprintf(w, "     %-9s %s\n", name+":", clean(value))
	}
}

// writeFailures prints failures, each followed by an empty line.
func writeFailures(w io.Writer, failures ...*provisionrv1.SlotFailure) {
	for _, f := range failures {
		if f != nil {
			writeFailure(w, f.GetSlot(), f.GetFailure())
			fmt.Fprintln(w)
		}
	}
}

// failuresError is an error that machines' failures have caused. They are printed before it.
type failuresError struct {
	error
	failures []*provisionrv1.SlotFailure
}

func (e failuresError) Unwrap() error { return e.error }

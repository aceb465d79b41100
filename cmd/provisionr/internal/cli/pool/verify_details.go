package pool

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/findings"
)

// writeObjections prints what speaks against the pool and its machines, unless the results say it already.
func (m matrix) writeObjections(w io.Writer) {
	if objection := m.PoolObjection(); objection != "" {
		fmt.Fprintln(w, render.Red.Paint(render.Clean(objection), render.Colours(w)))
		render.WriteDetail(w, "run", "provisionr describe pool "+m.Pool.GetMetadata().GetName())
	}
	for _, machine := range m.Machines {
		if hold := machine.GetStatus().GetHold(); hold != nil {
			fmt.Fprintln(w, render.Clean(findings.HoldLine(findings.Name(machine), hold)))
		}
		if objection := m.Objection(machine); objection != nil && !m.explains(machine, objection) {
			render.WriteFailure(w, findings.Name(machine), objection)
		}
	}
}

// explains reports whether a machine's results show a failure.
func (m matrix) explains(machine *provisionrv1.Machine, f *provisionrv1.Failure) bool {
	totals := m.Totals(machine)
	switch f.GetKind() {
	case provisionrv1.FailureKind_FAILURE_KIND_SILENT:
		return totals[findings.Missing] > 0 && f.GetNext() == "" // A missing proof does not say what happens to the machine.
	case provisionrv1.FailureKind_FAILURE_KIND_STEP:
		return false // A proof shows what the step has not achieved, but not why.
	}
	return totals[findings.Failed] > 0
}

// writeResults explains the results that are not proven. Failures like one that is already shown get a single line.
func (m matrix) writeResults(w io.Writer, shown ...*provisionrv1.Failure) {
	var reasons []string
	slots := map[string][]string{}
	for _, a := range m.Assumptions {
		for _, machine := range m.Machines {
			for _, p := range m.Proofs(machine, a) {
				switch m.ResultOf(p) {
				case findings.Failed:
					repeated := slices.ContainsFunc(shown, func(f *provisionrv1.Failure) bool { return findings.Alike(f, p.GetFailure()) })
					m.writeFailed(w, p, repeated)
					if !repeated && p.GetFailure() != nil {
						shown = append(shown, p.GetFailure())
					}
				case findings.Unprovable:
					reason := a + ": " + render.Clean(p.GetFound())
					if slots[reason] == nil {
						reasons = append(reasons, reason)
					}
					slots[reason] = append(slots[reason], findings.Name(machine))
				}
			}
		}
	}
	for _, reason := range reasons {
		fmt.Fprintf(w, "n/a %s (%s)\n", reason, strings.Join(slices.Compact(slots[reason]), ", "))
	}
	gaps := m.Gaps()
	for _, gap := range gaps {
		fmt.Fprintln(w, render.Red.Paint(fmt.Sprintf("MISSING %s: %s", gap.Slot, gapText(gap)), render.Colours(w)))
	}
	if len(gaps) > 0 {
		render.WriteDetail(w, "run", "provisionr why "+gaps[0].Slot)
	}
}

// gapText says which results are missing, why, and how old they are.
func gapText(gap findings.Gap) string {
	what := render.Counted(len(gap.Assumptions), "proof")
	if len(gap.Assumptions) == 1 {
		what = gap.Assumptions[0]
	}
	if gap.Observed != nil {
		what += ", last reported " + render.Age(gap.Observed) + " ago"
	}
	return render.Clean(what + ": " + gap.Reason)
}

func (m matrix) writeFailed(w io.Writer, p *provisionrv1.Proof, repeated bool) {
	title := "FAIL " + m.Name(p.GetMachine()) + " " + p.GetAssumption()
	if repeated {
		render.WriteFailure(w, title, &provisionrv1.Failure{Subject: p.GetFailure().GetSubject(), Cause: p.GetFailure().GetCause()})
		return
	}
	if f := proto.CloneOf(p.GetFailure()); f != nil {
		f.Since = cmp.Or(f.GetSince(), p.GetAt())
		render.WriteFailure(w, title, f)
		if f.GetCommand() == "" {
			render.WriteDetail(w, "remedy", p.GetRemedy())
		}
		return
	}
	fmt.Fprintln(w, render.Red.Paint(render.Clean(title), render.Colours(w)))
	render.WriteDetail(w, "expected", p.GetExpected())
	render.WriteDetail(w, "found", p.GetFound())
	render.WriteDetail(w, "by", m.Name(p.GetObserver()))
	render.WriteDetail(w, "remedy", remedyOf(p))
}

func remedyOf(p *provisionrv1.Proof) string {
	if p.GetState() == provisionrv1.ProofState_PROOF_STATE_UNPROVABLE {
		return cmp.Or(p.GetRemedy(), "it cannot be checked here; to accept that, add "+p.GetAssumption()+" to spec.verify.unprovable")
	}
	return p.GetRemedy()
}

func (m matrix) writeWarnings(w io.Writer) {
	for _, machine := range m.Machines {
		for _, warning := range machine.GetStatus().GetWarnings() {
			fmt.Fprintln(w, render.Yellow.Paint("warning: "+render.Clean(findings.Headline(findings.Name(machine), warning)), render.Colours(w)))
		}
	}
}

func (m matrix) writeTotals(w io.Writer) {
	fmt.Fprintf(w, "pool %s: %s\n", m.Pool.GetMetadata().GetName(), m.Totals(m.Machines...))
}

package workflow

import (
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
)

func TestWarningOfSeveralMachinesIsRecordedOnce(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		// On both machines, the argument renders as "-0" (45 is the code of "-"), which ls could mistake for an option.
		w.startWorkflowWithSteps(stepOnWeb(`nonDisruptive: true, steps: [{run: [ls, '{{ printf "%c%d" 45 (len .Params) }}']}]`))
		w.waitForRun(runstate.Succeeded, "begins with a dash")
		if got := w.Read().Run("flow-1").GetSteps()[0].GetWarnings(); len(got) != 1 {
			t.Errorf("got %q, want one warning", got)
		}
	})
}

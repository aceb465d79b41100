package workflow

import (
	"testing"

	"github.com/provisionr/provisionr/internal/status/runstate"
)

func TestWarningOfSeveralMachinesIsRecordedOnce(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.launch(onWeb(`steps: [{run: [ls, '{{ printf "%c%d" 45 (len .Params) }}']}]`))
		w.reaches(runstate.Succeeded, "begins with a dash")
		if got := w.Read().Run("flow-1").GetSteps()[0].GetWarnings(); len(got) != 1 {
			t.Errorf("got %q, want one warning", got)
		}
	})
}

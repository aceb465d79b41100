package trials_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/trials"
	"github.com/provisionr/provisionr/e2e/support/provetest"
)

func TestWhenATrialIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		problem  string
		between  func(*provetest.World)
		repeated bool
	}{
		"hours later":        {"", func(*provetest.World) { time.Sleep(23 * time.Hour) }, false},
		"a day later":        {"", func(*provetest.World) { time.Sleep(24 * time.Hour) }, true},
		"an input changes":   {"", func(w *provetest.World) { w.Write(t, "etc/input", "") }, true},
		"a failure, at once": {"refused", func(*provetest.World) {}, false},
		"a failure, later":   {"refused", func(*provetest.World) { time.Sleep(time.Minute) }, true},
		"waiting for a turn": {"", func(w *provetest.World) { w.Write(t, "etc/input", ""); w.Run.Outcomes[0].Err = converge.ErrTurn }, false},
	} {
		w := provetest.New(t)
		synctest.Test(t, func(t *testing.T) {
			runs := 0
			round := func() []string {
				p := &prove.Round{Prover: w.Prover, Run: func() (*converge.Run, error) { return w.Run, nil }}
				try := func(context.Context) trials.Result { runs++; return trials.Result{Problem: c.problem} }
				problems, _ := trials.Run(t.Context(), p, "logins", []trials.Trial{{Name: "ada", Inputs: trials.Stamp(w.Host, "/etc/in*"), Run: try}})
				return problems
			}
			first := round()
			c.between(w)
			if second := round(); (runs == 2) != c.repeated || !slices.Equal(first, second) {
				t.Errorf("%s: %d runs found %q and %q, want a second run: %t", name, runs, first, second, c.repeated)
			}
		})
	}
}

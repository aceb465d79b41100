package confirm

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// hooked is a change that calls during before it writes the machine's rules. The rules start as "open"; "closed" makes the machine
// unreachable.
type hooked struct {
	change
	during func()
}

func (h hooked) Apply(ctx context.Context) error {
	h.during()
	return h.change.Apply(ctx)
}

// failUndo makes the undo's reload command fail the given number of times before it succeeds.
func (w *fakeMachine) failUndo(fails int) {
	commands := w.host.Commands.(*hosttest.Commands)
	commands.On("reload", func(hosttest.Call) (host.Result, error) {
		if fails--; fails >= 0 {
			return host.Result{Exit: 1, Stderr: []byte("not now")}, nil
		}
		return host.Result{}, nil
	})
}

// A failed undo must succeed before another guarded change is applied, because the new undo record would replace the pending one.
func TestFailedUndoIsNotForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		// The undo fails twice: right after the first change, and again before the second. It succeeds before the third.
		w.failUndo(2)
		c := w.confirmer()
		if err := c.Apply(t.Context(), change{w, "closed"}); err == nil || !strings.Contains(err.Error(), "not now") {
			t.Fatalf("Apply = %v, want the undo's error", err)
		}
		w.write("half changed")
		w.fingerprint = "another"
		if err := c.Apply(t.Context(), change{w, "open"}); err == nil || !strings.Contains(err.Error(), "cannot undo") || len(w.armed) != 1 {
			t.Fatalf("error %v, armed %d times; want the second change refused", err, len(w.armed))
		}
		must(t, c.Apply(t.Context(), change{w, "open"}))
		if p, err := (records{&w.host}).pending(); p != nil || err != nil || w.content() != "open" {
			t.Errorf("pending %v, %v, rules %s; want none and open", p, err, w.content())
		}
	})
}

// An undo that always fails is abandoned after maxUndos attempts, so that it does not block all guarded changes forever.
func TestUndoThatNeverWorksGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		w.failUndo(1 << 30)
		c := w.confirmer()
		for range maxUndos + 1 {
			_ = c.Apply(t.Context(), change{w, "closed"})
		}
		w.fingerprint = "another"
		must(t, c.Apply(t.Context(), change{w, "open"}))
		if v, err := c.records.readDecisions(); err != nil || v.Confirmed["rules/all"] == "" {
			t.Errorf("decisions = %+v, %v; want the new change confirmed", v, err)
		}
	})
}

// If the watchdog fires before the change has taken effect, the agent undoes the change again afterwards.
func TestWhatComesAfterTheWatchdogIsUndone(t *testing.T) {
	for _, to := range []string{"closed", "half"} {
		synctest.Test(t, func(t *testing.T) {
			w := newFakeMachine(t)
			c := w.confirmer()
			err := c.Apply(t.Context(), hooked{change{w, to}, func() {
				if p, err := Undo(t.Context(), &w.host, "not confirmed in time"); p == nil || err != nil {
					t.Errorf("Undo = %v, %v; want the pending change", p, err)
				}
			}})
			if err == nil || w.content() != "open" {
				t.Errorf("error %v, the machine is %s; want an error and open", err, w.content())
			}
		})
	}
}

// If the confirmation cannot be saved, the change is undone at once. Otherwise the watchdog would later undo a change that seemed to
// succeed.
func TestChangeIsUndoneIfItsConfirmationCannotBeSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		at := filepath.Join(w.host.Root, confirmedPath)
		err := w.confirmer().Apply(t.Context(), hooked{change{w, "half"}, func() {
			must(t, os.MkdirAll(filepath.Join(at, "in the way"), 0o755))
		}})
		if err == nil || w.content() != "open" {
			t.Errorf("error %v, the machine is %s; want an error and open", err, w.content())
		}
		must(t, os.RemoveAll(at))
		if p, err := (records{&w.host}).pending(); p != nil || err != nil {
			t.Errorf("pending %v, %v", p, err)
		}
	})
}

// A change that was undone because the agent stopped is retried soon, since nothing suggests that the change is bad.
func TestInterruptedIsTriedAgainSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(t)
		ctx, cancel := context.WithCancel(t.Context())
		if err := w.confirmer().Apply(ctx, hooked{change{w, "closed"}, cancel}); err == nil || w.content() != "open" {
			t.Fatalf("error %v, the machine is %s; want an error and open", err, w.content())
		}
		v, err := w.confirmer().records.readDecisions()
		must(t, err)
		if rejection := v.Rejected["rules/all"]; time.Until(rejection.Until) > interruptedFor || !strings.Contains(rejection.Why, "ended") {
			t.Errorf("rejection = %+v, want a short one that says that the agent ended", rejection)
		}
	})
}

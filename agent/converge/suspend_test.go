package converge_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
)

// Safeguard: The agent repairs no drift until a hold ends.
func TestDriftOfAHeldMachineIsSeenAndRepairedAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, db := startRunner(t), newWatched("service/db")
		g.setWaiting(t, db)
		// Suspend starts a hold, in which an operator keeps the agent from changing the machine. Drift is then reported but not
		// repaired.
		g.Suspend(true)
		db.drift()
		g.Touch(db.trigger())
		time.Sleep(time.Second)
		if r := g.lastReport(); !errors.Is(r.Run.Err(), converge.ErrHeld) || !r.Unrepaired || len(r.Changes) > 0 {
			t.Errorf("got error %v, unrepaired %v and changes %v, want drift that is only seen", r.Run.Err(), r.Unrepaired, r.Changes)
		}
		time.Sleep(10 * time.Minute)
		if db.applyCount() != 0 {
			t.Errorf("got %d repairs in the hold, want none", db.applyCount())
		}
		g.Suspend(false)
		if r := g.lastReport(); db.applyCount() != 1 || r.Run.Err() != nil {
			t.Errorf("got %d repairs and error %v after the hold, want one repair", db.applyCount(), r.Run.Err())
		}
	})
}

func TestNewStateOfAHeldMachineIsPutOffAndIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conf := startRunner(t), newDiffering("file/a")
		g.setWaiting(t)
		g.Suspend(true)
		if r := g.setWaiting(t, conf); conf.applyCount() != 0 || !r.Run.Outcomes[0].Deferred() {
			t.Errorf("got %d changes and error %v, want a change that waits", conf.applyCount(), r.Run.Err())
		}
	})
}

// A new desired state arrives whenever a pool grows. It must not turn an operator's edit into a change that is only put off.
func TestDriftOfAHeldMachineStaysAFailureInANewState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conf := startRunner(t), newWatched("file/a")
		g.setWaiting(t, conf)
		g.Suspend(true)
		conf.drift()
		g.Wake()
		g.lastReport()
		for range 2 {
			if err := g.setWaiting(t, conf).Run.Err(); !errors.Is(err, converge.ErrHeld) {
				t.Errorf("got %v, want drift that is not repaired", err)
			}
		}
	})
}

// The first check after the edit compares the machine with a new desired state, from which it would differ even without the edit.
func TestAnEditIsToldFromAChangeThatWaitsForTheEndOfAHold(t *testing.T) {
	for name, statesBeforeEdit := range map[string]int{"just before a new state": 0, "while a change waits": 1, "while two changes wait": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, applied := startRunner(t), newWatched("file/a")
				g.setWaiting(t, applied)
				g.Suspend(true)
				for range statesBeforeEdit {
					if r := g.setWaiting(t, newDiffering("file/a")); !r.Run.Outcomes[0].Deferred() {
						t.Fatalf("got %v before the edit, want a change that waits", r.Run.Err())
					}
				}
				applied.drift()
				if err := g.setWaiting(t, newDiffering("file/a")).Run.Err(); !errors.Is(err, converge.ErrHeld) {
					t.Errorf("got %v, want drift that is not repaired", err)
				}
			})
		})
	}
}

func TestAChangeWaitsAgainOnceAnEditInAHoldIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, applied := startRunner(t), newWatched("file/a")
		g.setWaiting(t, applied)
		g.Suspend(true)
		applied.drift()
		g.setWaiting(t, newDiffering("file/a"))
		if err := applied.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		g.Wake()
		if r := g.lastReport(); !r.Run.Outcomes[0].Deferred() {
			t.Errorf("got %v, want a change that waits", r.Run.Err())
		}
	})
}

func TestAnAgentThatStartsInAHoldTakesDifferencesForDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		g.Suspend(true)
		if err := g.setWaiting(t, newDiffering("file/a")).Run.Err(); !errors.Is(err, converge.ErrHeld) {
			t.Errorf("got %v, want drift that is not repaired", err)
		}
	})
}

// Ten quick repairs would normally mark a file as contested (rewritten by another program) and pause its repairs. Edits made during a
// hold are the operator's, so each one must be repaired when the hold ends.
func TestHoldsNeverMakeAResourceContested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conf := startRunner(t), newWatched("file/a")
		g.setWaiting(t, conf)
		for range 10 {
			g.Suspend(true)
			conf.drift()
			g.Wake()
			g.lastReport()
			g.Suspend(false)
			if err := g.lastReport().Run.Err(); err != nil {
				t.Fatalf("got %v, want a repair", err)
			}
		}
	})
}

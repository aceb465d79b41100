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
		g, db := start(t), newHeard("service/db")
		g.hold(t, db)
		g.Suspend(true)
		db.spoil()
		g.Touch(db.trigger())
		time.Sleep(time.Second)
		if r := g.last(); !errors.Is(r.Run.Err(), converge.ErrHeld) || !r.Unrepaired || len(r.Changes) > 0 {
			t.Errorf("got error %v, unrepaired %v and changes %v, want drift that is only seen", r.Run.Err(), r.Unrepaired, r.Changes)
		}
		time.Sleep(10 * time.Minute)
		if db.times() != 0 {
			t.Errorf("got %d repairs in the hold, want none", db.times())
		}
		g.Suspend(false)
		if r := g.last(); db.times() != 1 || r.Run.Err() != nil {
			t.Errorf("got %d repairs and error %v after the hold, want one repair", db.times(), r.Run.Err())
		}
	})
}

func TestNewStateOfAHeldMachineIsPutOffAndIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conf := start(t), spoiled("file/a")
		g.Suspend(true)
		if r := g.hold(t, conf); conf.times() != 0 || !r.Run.Outcomes[0].Deferred() {
			t.Errorf("got %d changes and error %v, want a change that waits", conf.times(), r.Run.Err())
		}
	})
}

func TestHoldsNeverMakeAResourceContested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, conf := start(t), newHeard("file/a")
		g.hold(t, conf)
		for range 10 {
			g.Suspend(true)
			conf.spoil()
			g.Wake()
			g.last()
			g.Suspend(false)
			if err := g.last().Run.Err(); err != nil {
				t.Fatalf("got %v, want a repair", err)
			}
		}
	})
}

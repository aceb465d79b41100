package converge_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
)

// slowResource takes 20 s to apply, and calls during first.
type slowResource struct {
	fakeResource
	during func()
}

func (l *slowResource) Apply(ctx context.Context) error {
	l.during()
	time.Sleep(20 * time.Second)
	return l.fakeResource.Apply(ctx)
}

// A resource that drifts after its check, while the same run is applying another resource, is repaired right after that run.
func TestEventsDuringARunAreNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a := newWatched("a/1")
		b := &slowResource{fakeResource: fakeResource{node: node{"b/1", nil}}, during: func() {
			a.drift()
			g.Touch(a.trigger())
		}}
		b.drift()
		if err := g.Set(converge.Plan{Resources: []converge.Resource{a, b}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(21 * time.Second) // the run, and a moment
		synctest.Wait()
		if a.applyCount() != 1 {
			t.Errorf("got %d repairs, want 1", a.applyCount())
		}
	})
}

// Events for a blocked resource do not cause a busy loop. It is applied once its predecessor succeeds.
func TestBlockedIsNotDrivenByEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a, b := newWatched("a/1"), newWatched("b/1", "a")
		a.drift()
		a.fail(errors.New("no"))
		b.drift()
		g.set(t, "one", a, b)
		for range 100 {
			g.Touch(b.trigger())
			time.Sleep(100 * time.Millisecond)
		}
		if n := len(g.ended()); n > 120 {
			t.Errorf("%d runs for 100 events, want at most 120", n)
		}
		a.fail(nil)
		time.Sleep(time.Minute)
		synctest.Wait()
		if b.applyCount() != 1 {
			t.Errorf("%d applies, want 1", b.applyCount())
		}
	})
}

// A constant stream of spurious events is rate-limited. Real drift during the storm is still repaired, and after the storm the runner
// reacts at full speed again.
func TestStormOfEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a := newWatched("a/1")
		g.set(t, "one", a)
		storm := func(n int) {
			for range n {
				g.Touch(a.trigger())
				time.Sleep(50 * time.Millisecond)
			}
		}
		storm(20 * 120)
		if n := a.checks.Load(); n > 100 {
			t.Errorf("%d checks in two minutes of spurious events, want at most 100", n)
		}
		a.drift()
		storm(60)
		if a.applyCount() != 1 {
			t.Errorf("%d repairs in the storm, want 1", a.applyCount())
		}
		time.Sleep(10 * time.Second)
		g.Wake() // a check is no event
		synctest.Wait()
		a.drift()
		g.Touch(a.trigger())
		time.Sleep(150 * time.Millisecond)
		synctest.Wait()
		if a.applyCount() != 2 {
			t.Error("after the storm it is still slow")
		}
	})
}

// Lost events cause a full check soon, but such checks are rate-limited, and a failing resource keeps its backoff.
func TestLostEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		g.Missed() // harmless before there is a plan
		a, b := newWatched("a/1"), newWatched("b/1")
		b.drift()
		b.fail(errors.New("no"))
		g.set(t, "one", a, b)
		a.drift()
		g.Missed()
		time.Sleep(150 * time.Millisecond)
		synctest.Wait()
		if a.applyCount() != 1 {
			t.Fatalf("%d repairs of drift whose event was lost, want 1", a.applyCount())
		}
		for range 600 {
			g.Missed()
			time.Sleep(100 * time.Millisecond)
		}
		if n, tried := a.checks.Load(), b.applyCount(); n > 20 || tried > 8 {
			t.Errorf("%d checks and %d attempts in a minute of lost events, want at most 20 and 8", n, tried)
		}
	})
}

package converge_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// watchedResource is a fake resource that has one trigger and counts its checks.
type watchedResource struct {
	fakeResource
	checks atomic.Int32
	// onApply, if set, is called by Apply to simulate the events that the change itself raises.
	onApply func()
}

func newWatched(name string, after ...string) *watchedResource {
	return &watchedResource{fakeResource: fakeResource{node: node{name, after}}}
}

func (r *watchedResource) Traits() converge.Traits {
	return converge.Traits{After: r.after, Triggers: []converge.Trigger{r.trigger()}}
}

func (r *watchedResource) trigger() converge.Trigger {
	return converge.Trigger{Kind: converge.OnFile, Name: r.name}
}

func (r *watchedResource) Check(ctx context.Context) (converge.Change, error) {
	r.checks.Add(1)
	return r.fakeResource.Check(ctx)
}

func (r *watchedResource) Apply(ctx context.Context) error {
	err := r.fakeResource.Apply(ctx)
	if r.onApply != nil {
		r.onApply()
	}
	return err
}

func (r *watchedResource) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applyErr = err
}

func (r *watchedResource) applyCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied
}

func TestEventsRepairDriftAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a, b, c := newWatched("a/1"), newWatched("b/1", "a"), newWatched("c/1")
		g.set(t, "one", a, b, c)
		checks := c.checks.Load()
		a.drift()
		begin := time.Now()
		g.Touch(a.trigger())
		g.Touch(a.trigger(), converge.Trigger{Kind: converge.OnUnit, Name: "other"})
		time.Sleep(100 * time.Millisecond)
		last := g.lastReport()
		if len(last.Changes) != 1 || !last.Changes[0].Drift || last.Changes[0].Diff != "-is\n+should be" || last.Changes[0].Resource != "a/1" {
			t.Fatalf("after %s: changes = %v, want the repair of a/1", time.Since(begin), last.Changes)
		}
		if last.Run.Checked != 2 || len(last.Run.Outcomes) != 3 {
			t.Errorf("%d of %d resources were checked, want a/1 and what follows it", last.Run.Checked, len(last.Run.Outcomes))
		}
		if c.checks.Load() != checks {
			t.Error("an unrelated resource was checked")
		}
		if next := g.wake(); next.Run.Changed() != 0 || len(next.Changes) != 0 {
			t.Errorf("the change is reported again: %+v", next)
		}
	})
}

func TestOwnChangesAreNoDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a := newWatched("a/1")
		a.onApply = func() {
			g.Touch(a.trigger())
			time.AfterFunc(50*time.Millisecond, func() { g.Touch(a.trigger()) }) // an event that is delivered late
		}
		a.drift()
		g.set(t, "one", a)
		time.Sleep(30 * time.Second)
		if n := a.checks.Load(); a.applyCount() != 1 || n > 3 {
			t.Errorf("%d applies, %d checks; want 1 and at most 3", a.applyCount(), n)
		}
		// The events that a failing resource raises itself must not shorten its backoff.
		b := newWatched("b/1")
		b.onApply = func() { time.AfterFunc(50*time.Millisecond, func() { g.Touch(b.trigger()) }) }
		b.drift()
		b.fail(errors.New("never"))
		g.set(t, "two", b)
		time.Sleep(30 * time.Second)
		if b.applyCount() > 6 {
			t.Errorf("%d attempts in 30 s, want at most 6", b.applyCount())
		}
	})
}

func TestRetriesAffectOnlyTheFailedResource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a, b, c := newWatched("a/1"), newWatched("b/1", "a"), newWatched("c/1")
		a.drift()
		b.drift()
		a.fail(errors.New("no disk"))
		g.set(t, "one", a, b, c)
		time.Sleep(20 * time.Second)
		if c.checks.Load() != 1 || b.applyCount() != 0 || a.applyCount() != 5 {
			t.Errorf("%d checks of the other, %d and %d applies; want 1, 5 and 0", c.checks.Load(), a.applyCount(), b.applyCount())
		}
		// An event does not unblock b. It is applied once a succeeds.
		g.Touch(b.trigger())
		time.Sleep(time.Second)
		a.fail(nil)
		g.Retry()
		if last := g.lastReport(); last.Run.Err() != nil || last.Run.Changed() != 2 {
			t.Errorf("error = %v, want both the failed and the blocked resource applied", last.Run.Err())
		}
	})
}

func TestAuditTouchesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a, b := newWatched("a/1"), newWatched("b/1", "a")
		a.drift()
		if err := g.Set(converge.Plan{Resources: []converge.Resource{a, b}, Epoch: "one", Audit: true}); err != nil {
			t.Fatal(err)
		}
		first := g.lastReport()
		if len(first.Changes) != 1 || !first.Changes[0].Audit || first.Changes[0].Error != "" || first.Changes[0].Diff == "" || first.Run.Err() == nil {
			t.Fatalf("first run: %+v, %v; want one audited difference", first.Changes, first.Run.Err())
		}
		time.Sleep(5 * time.Minute)
		b.drift()
		g.Touch(b.trigger())
		time.Sleep(time.Second)
		synctest.Wait()
		g.mu.Lock()
		later := g.reports[1:]
		g.mu.Unlock()
		// Collect the changes of all later reports, because a full check without changes may have come last.
		var changes []*agentv1.ResourceChange
		for _, r := range later {
			changes = append(changes, r.Changes...)
		}
		if len(changes) != 1 || !changes[0].Audit || !changes[0].Drift || changes[0].Resource != "b/1" {
			t.Errorf("changes = %+v, want only the audited drift of b/1", changes)
		}
		if a.applyCount()+b.applyCount() != 0 {
			t.Error("something was applied")
		}
	})
}

// guarded is a fake resource whose change needs confirmation.
type guarded struct{ *watchedResource }

func (guarded) Traits() converge.Traits {
	return converge.Traits{Guard: func() converge.Guard { return converge.Guard{Fingerprint: "f"} }}
}

type confirmer struct{ asked []string }

func (c *confirmer) Apply(ctx context.Context, r converge.Resource) error {
	c.asked = append(c.asked, r.Name())
	return r.Apply(ctx)
}

func TestGuardedIsAppliedByTheConfirmer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &confirmer{}
		g := startRunnerWith(t, converge.Config{Confirm: c})
		a, b := newWatched("a/1"), newWatched("b/1")
		a.drift()
		b.drift()
		if r := g.set(t, "one", guarded{a}, b); r.Run.Changed() != 2 || !slices.Equal(c.asked, []string{"a/1"}) {
			t.Errorf("confirmed %v and changed %d, want a/1 and 2", c.asked, r.Run.Changed())
		}
	})
}

// Resources drift, fail and recover in random order. No resource is applied while a predecessor is failing, and all of them match soon
// after the last fault, or after the pause if one has drifted often enough to be contested.
func TestConvergesAfterRandomFaults(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.IntRange(1, 8).Draw(rt, "n")
		list := make([]*watchedResource, n)
		var resources []converge.Resource
		for i := range list {
			list[i] = newWatched(fmt.Sprintf("k/%d", i))
			for j := range i {
				if rapid.IntRange(0, 3).Draw(rt, "edge") == 0 {
					list[i].after = append(list[i].after, list[j].name)
				}
			}
			list[i].differs = rapid.Bool().Draw(rt, "wrong")
			resources = append(resources, &orderChecker{list[i], list, rt})
		}
		ops := rapid.SliceOfN(rapid.IntRange(0, 5*n-1), 0, 40).Draw(rt, "ops")
		synctest.Test(t, func(t *testing.T) {
			g := startRunner(t)
			g.set(t, "one", resources...)
			for _, op := range ops {
				r := list[op/5]
				switch op % 5 {
				case 0:
					r.drift()
					g.Touch(r.trigger())
				case 1:
					r.drift() // without an event
				case 2:
					r.fail(errors.New("fault"))
				case 3:
					r.fail(nil)
				case 4:
					time.Sleep(700 * time.Millisecond)
				}
			}
			for _, r := range list {
				r.fail(nil)
			}
			time.Sleep(3 * time.Minute)
			for _, o := range g.lastReport().Run.Outcomes {
				if o.Failure().GetKind() == agentv1.FailureKind_FAILURE_KIND_CONTESTED {
					time.Sleep(pauseAndCheck)
				}
			}
			last := g.lastReport()
			if err := last.Run.Err(); err != nil {
				t.Fatal(err)
			}
			for _, r := range list {
				r.mu.Lock()
				if r.differs {
					t.Errorf("%s is still wrong", r.name)
				}
				r.mu.Unlock()
			}
		})
	})
}

// orderChecker is a resource that fails the test if it is applied while a predecessor is known to fail.
type orderChecker struct {
	*watchedResource
	all []*watchedResource
	t   *rapid.T
}

func (r *orderChecker) Apply(ctx context.Context) error {
	for _, other := range r.all {
		other.mu.Lock()
		bad := other.differs && other.applyErr != nil && other.lastApplyFailed
		other.mu.Unlock()
		if bad && slices.Contains(r.after, other.name) {
			r.t.Errorf("%s is applied while %s fails", r.name, other.name)
		}
	}
	err := r.watchedResource.Apply(ctx)
	r.mu.Lock()
	r.lastApplyFailed = err != nil
	r.mu.Unlock()
	return err
}

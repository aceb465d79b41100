package converge_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/converge"
)

// fakeResource is an in-memory resource. Tests access its fields only between runs; mu synchronizes that with runs that a timer starts.
type fakeResource struct {
	node
	mu              sync.Mutex
	differs, stuck  bool // If stuck is set, Apply succeeds without removing the difference.
	checkErr        error
	applyErr        error
	panics          bool
	applied         int
	lastApplyFailed bool
}

func (r *fakeResource) drift() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.differs = true
}

func (r *fakeResource) Check(context.Context) (converge.Change, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.differs {
		return converge.Change{Diff: "-is\n+should be"}, r.checkErr
	}
	return converge.Change{}, r.checkErr
}

func (r *fakeResource) Apply(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied++
	if r.panics {
		panic("at the disco")
	}
	if r.applyErr == nil && !r.stuck {
		r.differs = false
	}
	return r.applyErr
}

// testRunner is a Runner that records its reports and their times.
type testRunner struct {
	*converge.Runner
	mu      sync.Mutex
	reports []converge.Report
	times   []time.Duration
}

// startRunner runs a runner in a synctest bubble; reports are read after synctest.Wait.
func startRunner(t *testing.T) *testRunner {
	t.Helper()
	return startRunnerWith(t, converge.Config{})
}

func startRunnerWith(t *testing.T, c converge.Config) *testRunner {
	t.Helper()
	g := &testRunner{}
	begin := time.Now()
	var err error
	c.Logger, c.Done = slog.New(slog.DiscardHandler), func(r converge.Report) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.reports = append(g.reports, r)
		g.times = append(g.times, time.Since(begin))
	}
	g.Runner, err = converge.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return g
}

func (g *testRunner) set(t *testing.T, epoch string, resources ...converge.Resource) converge.Report {
	t.Helper()
	if err := g.Set(converge.Plan{Resources: resources, Epoch: epoch}); err != nil {
		t.Fatal(err)
	}
	return g.lastReport()
}

// lastReport waits until the runner is idle and returns its last report.
func (g *testRunner) lastReport() converge.Report {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reports[len(g.reports)-1]
}

// ended returns when each run ended, relative to the start of the runner.
func (g *testRunner) ended() []time.Duration {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.times)
}

func (g *testRunner) wake() converge.Report {
	g.Wake()
	return g.lastReport()
}

func TestSecondRunChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a, b := &fakeResource{node: node{"a/1", nil}, differs: true}, &fakeResource{node: node{"b/1", []string{"a"}}}
		first := g.set(t, "one", b, a)
		if first.Epoch != "one" || !first.First || first.Run.Err() != nil || first.Run.Changed() != 1 || len(first.Changes) != 1 {
			t.Fatalf("first run: %+v, want one change and no error", first)
		}
		if c := first.Changes[0]; c.Resource != "a/1" || c.Drift || c.Error != "" || !strings.Contains(c.Diff, "+should be") {
			t.Errorf("change = %v, want a/1 changed without drift or error", c)
		}
		second := g.wake()
		if second.First || second.Run.Changed() != 0 || len(second.Changes) != 0 || a.applied != 1 || b.applied != 0 {
			t.Errorf("second run: %+v, want no change", second)
		}
	})
}

func TestDriftIsRepairedWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a := &fakeResource{node: node{"a/1", nil}, differs: true}
		g.set(t, "one", a)
		a.drift()
		time.Sleep(70 * time.Second)
		last := g.lastReport()
		if runs := len(g.ended()); runs != 2 || len(last.Changes) != 1 || !last.Changes[0].Drift {
			t.Fatalf("%d runs, last %+v; want 2 runs, the last repairing drift", runs, last)
		}
		a.drift()
		if next := g.set(t, "two", a); !next.First || next.Changes[0].Drift {
			t.Errorf("a change of the desired state counts as drift: %+v", next)
		}
	})
}

func TestFailureBlocksOnlyDependentResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		a := &fakeResource{node: node{"a/1", nil}, differs: true, applyErr: errors.New("no disk")}
		b := &fakeResource{node: node{"b/1", []string{"a/1"}}, differs: true}
		c := &fakeResource{node: node{"c/1", []string{"b"}}, differs: true}
		d := &fakeResource{node: node{"d/1", nil}, differs: true}
		r := g.set(t, "one", a, b, c, d)
		if b.applied != 0 || c.applied != 0 || d.applied != 1 {
			t.Errorf("applied %d %d %d times, want 0 0 1", b.applied, c.applied, d.applied)
		}
		var got []string
		for _, o := range r.Run.Outcomes {
			if o.Err != nil {
				got = append(got, o.Resource+": "+o.Err.Error())
			}
		}
		want := []string{"a/1: no disk", "b/1: waits for a/1, which failed: no disk", "c/1: waits for a/1, which failed: no disk"}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
		if len(r.Changes) != 2 || r.Changes[0].Error != "no disk" {
			t.Errorf("changes %v, want the failure of a/1 and the change of d/1", r.Changes)
		}
		if again := g.wake(); len(again.Changes) != 1 {
			t.Errorf("got %v, want the failed retry alone", again.Changes)
		}
		a.applyErr = nil
		if again := g.wake(); again.Run.Err() != nil || again.Run.Changed() != 3 {
			t.Errorf("run after the cause was removed: %v", again.Run.Err())
		}
	})
}

// guardian is a resource that protects the machine, and so is applied even if resources of kind "a" fail.
type guardian struct{ *fakeResource }

func (g guardian) Traits() converge.Traits {
	return converge.Traits{After: g.after, Regardless: []string{"a"}}
}

// Safeguard: A failed resource blocks neither a protective resource nor the successors of a resource that already matches.
func TestFailureBlocksNeitherMatchingNorProtectiveResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		refused := &fakeResource{node: node{"a/1", nil}, differs: true, applyErr: errors.New("refused")}
		right := &fakeResource{node: node{"b/1", []string{"a"}}}
		next := &fakeResource{node: node{"c/1", []string{"b"}}, differs: true}
		wall := guardian{&fakeResource{node: node{"d/1", []string{"a"}}, differs: true}}
		r := g.set(t, "one", refused, right, next, wall)
		if right.applied != 0 || r.Run.Outcomes[1].Err != nil || next.applied != 1 {
			t.Errorf("matching resource: %+v, successor applied %d times; want no error and 1", r.Run.Outcomes[1], next.applied)
		}
		if wall.applied != 1 || r.Run.Outcomes[3].Err != nil {
			t.Errorf("the protective resource was blocked: %+v", r.Run.Outcomes[3])
		}
	})
}

func TestNowWaitsForARunOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := g.Now(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Now without a plan = %v, want a timeout", err)
		}
		a := &fakeResource{node: node{"a/1", nil}}
		g.set(t, "one", a)
		a.drift()
		run, err := g.Now(t.Context())
		if err != nil || run.Changed() != 1 {
			t.Errorf("Now = %+v, %v; want one change", run, err)
		}
	})
}

func TestRetriesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		g.set(t, "one", &fakeResource{node: node{"a/1", nil}, differs: true, applyErr: errors.New("never")})
		time.Sleep(5 * time.Minute)
		var gaps []float64
		times := g.ended()
		for i := range times[1:] {
			gaps = append(gaps, (times[i+1] - times[i]).Seconds())
		}
		if want := []float64{1, 2, 4, 8, 16, 32, 60, 60, 60}; !slices.Equal(gaps, want) {
			t.Errorf("waits %v, want %v", gaps, want)
		}
		g.set(t, "two", &fakeResource{node: node{"a/1", nil}, differs: true, applyErr: errors.New("never")})
		n := len(g.ended())
		time.Sleep(1500 * time.Millisecond)
		if times := g.ended(); len(times) != n+1 {
			t.Errorf("a new desired state does not begin its own back-off: %v", times[n-1:])
		}
	})
}

func TestBadResources(t *testing.T) {
	tests := []struct {
		name string
		r    *fakeResource
		want string
	}{
		{"check fails", &fakeResource{checkErr: errors.New("gone")}, "cannot check: gone"},
		{"apply does not help", &fakeResource{differs: true, stuck: true}, "still differs after the change: -is\n+should be"},
		{"defect", &fakeResource{differs: true, panics: true}, "defect: at the disco"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := startRunner(t)
				tt.r.node = node{"a/1", nil}
				other := &fakeResource{node: node{"b/1", nil}, differs: true}
				r := g.set(t, "one", tt.r, other)
				if err := r.Run.Outcomes[0].Err; err == nil || !strings.HasPrefix(err.Error(), tt.want) {
					t.Errorf("error %v, want %q", err, tt.want)
				}
				if other.applied != 1 {
					t.Error("the other resource was not applied")
				}
			})
		})
	}
}

func TestCheckChangesNothing(t *testing.T) {
	a, b := &fakeResource{node: node{"a/1", nil}, differs: true, checkErr: errors.New("gone")},
		&fakeResource{node: node{"b/1", []string{"a"}}, differs: true}
	run, err := converge.Check(t.Context(), []converge.Resource{b, a})
	if err != nil {
		t.Fatal(err)
	}
	if a.applied+b.applied != 0 || len(run.Outcomes) != 2 || run.Outcomes[0].Err == nil || run.Outcomes[1].Diff == "" {
		t.Errorf("outcomes = %+v, want an error and a difference, with nothing applied", run.Outcomes)
	}
}

// looping is a resource whose repairs are known not to last, like a service in a crash loop.
type looping struct{ *fakeResource }

func (l looping) Check(ctx context.Context) (converge.Change, error) {
	d, err := l.fakeResource.Check(ctx)
	d.Futile = true
	return d, err
}

func TestFutileRepairIsNotReportedAsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, a := startRunner(t), &fakeResource{node: node{"a/1", nil}}
		g.set(t, "one", looping{a})
		a.drift()
		if got := g.wake().Changes; len(got) != 1 || got[0].Drift {
			t.Errorf("got %v, want one change that is no repair of drift", got)
		}
	})
}

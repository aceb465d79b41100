package converge_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// pauseAndCheck covers the 30 minutes for which a contested resource is left alone, and the next full check, which its jitter can delay
// to 66 seconds.
const pauseAndCheck = 32 * time.Minute

// driftRepeatedly makes a resource drift n times, with an event each time, and waits after each.
func (g *testRunner) driftRepeatedly(r *watchedResource, n int, every time.Duration) {
	for range n {
		r.drift()
		g.Touch(r.trigger())
		time.Sleep(every)
		synctest.Wait() // A repair may be due at this instant. Drift between its Apply and its second Check would make it fail.
	}
}

// wantContested checks whether the first resource is contested, which means that something keeps undoing its repairs. It returns the
// failure.
func (g *testRunner) wantContested(t *testing.T, want bool) *agentv1.Failure {
	t.Helper()
	f := g.lastReport().Run.Outcomes[0].Failure()
	if got := f.GetKind() == agentv1.FailureKind_FAILURE_KIND_CONTESTED; got != want {
		t.Fatalf("contested: got %t, want %t (%v)", got, want, f)
	}
	return f
}

// withConverged runs a test with a runner that has converged the named resource.
func withConverged(t *testing.T, name string, test func(*testing.T, *testRunner, *watchedResource)) {
	synctest.Test(t, func(t *testing.T) {
		g, r := startRunner(t), newWatched(name)
		g.set(t, "one", r)
		test(t, g, r)
	})
}

type opposed struct{ *watchedResource }

func (o opposed) Check(ctx context.Context) (converge.Change, error) {
	change, err := o.watchedResource.Check(ctx)
	change.Opponent = func(context.Context) string { return "app.service" }
	return change, err
}

// A file that is rewritten every second becomes contested after five repairs. The agent then stops repairing it, even when a full check
// is requested.
func TestRepairsStopAndTheFailureNamesTheInterferingProgram(t *testing.T) {
	withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
		g.set(t, "two", opposed{r})
		g.driftRepeatedly(r, 600, time.Second)
		g.wake() // as verify does
		f := g.wantContested(t, true)
		want := `app.service keeps undoing the agent's repair: it writes "is" where the manifest wants "should be"`
		if f.Cause != want || f.Next == "" || f.Command == "" || r.applyCount() != 5 {
			t.Errorf("got %v after %d repairs, want %q after 5", f, r.applyCount(), want)
		}
	})
}

func TestSlowRepeatedDriftIsContestedWithoutEvents(t *testing.T) {
	for _, every := range []time.Duration{time.Minute, 5 * time.Minute} {
		withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
			for range 20 { // With its jitter, the full check may find only every second one.
				r.drift()
				time.Sleep(every)
			}
			g.wantContested(t, true)
		})
	}
}

func TestOccasionalDriftIsNotContested(t *testing.T) {
	withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
		for range 10 {
			g.driftRepeatedly(r, 3, time.Second)
			g.wantContested(t, false)
			time.Sleep(10 * time.Minute)
		}
	})
}

// varyingPart differs in another part each time, like a kernel parameter of interfaces that come and go.
type varyingPart struct{ *watchedResource }

func (p varyingPart) Check(ctx context.Context) (converge.Change, error) {
	d, err := p.watchedResource.Check(ctx)
	d.Part = fmt.Sprint(p.applyCount())
	return d, err
}

func TestRepairsOfDifferentPartsAreNotContested(t *testing.T) {
	withConverged(t, "sysctl/all", func(t *testing.T, g *testRunner, r *watchedResource) {
		g.set(t, "two", varyingPart{r})
		g.driftRepeatedly(r, 600, time.Second)
		g.wantContested(t, false)
	})
}

func TestResourceStopsBeingContested(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *testRunner, *watchedResource){
		"when the resource matches": func(t *testing.T, _ *testRunner, r *watchedResource) {
			_ = r.Apply(t.Context())
			time.Sleep(time.Minute)
		},
		"with a new desired state": func(t *testing.T, g *testRunner, r *watchedResource) { g.set(t, "two", r) },
		"after the pause":          func(*testing.T, *testRunner, *watchedResource) { time.Sleep(pauseAndCheck) },
	} {
		t.Run(name, func(t *testing.T) {
			withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
				g.driftRepeatedly(r, 10, time.Second)
				g.wantContested(t, true)
				end(t, g, r)
				g.wantContested(t, false)
			})
		})
	}
}

func TestMatchIsNoticedSoonAfterALongFight(t *testing.T) {
	withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
		g.driftRepeatedly(r, 85, time.Second)
		_ = r.Apply(t.Context())
		g.Touch(r.trigger())
		time.Sleep(3 * time.Second)
		g.wantContested(t, false)
	})
}

// In 45 minutes of constant drift there are six repairs: five before the file becomes contested, and one after the 30-minute pause.
func TestPauseOfRepairsEndsWithOneRepair(t *testing.T) {
	withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
		g.driftRepeatedly(r, 45*60, time.Second)
		g.wantContested(t, true)
		if got, want := r.applyCount(), 6; got != want {
			t.Errorf("got %d repairs, want %d", got, want)
		}
	})
}

// The firewall is reported as contested but still repaired, because giving up would leave the machine open.
func TestContestedFirewallIsStillRepaired(t *testing.T) {
	withConverged(t, "firewall/nftables", func(t *testing.T, g *testRunner, r *watchedResource) {
		g.driftRepeatedly(r, 10, time.Second)
		for range 600 {
			g.driftRepeatedly(r, 1, time.Second)
			g.wantContested(t, true)
		}
		if got := r.applyCount(); got < 15 || got > 25 {
			t.Errorf("got %d repairs in ten minutes, want about one a minute after the first", got)
		}
		time.Sleep(5 * time.Minute)
		g.wantContested(t, false)
	})
}

type fakeService struct {
	*watchedResource
	crashes, runs bool
}

func (u fakeService) Traits() converge.Traits {
	traits := u.watchedResource.Traits()
	traits.Service = u
	return traits
}

func (fakeService) New(context.Context) (bool, error)         { return false, nil }
func (fakeService) Resume(context.Context) error              { return nil }
func (u fakeService) Down(context.Context) bool               { return !u.runs }
func (u fakeService) Crashed(context.Context, time.Time) bool { return u.crashes }

// A service that something keeps stopping is contested, but one that keeps crashing is not. Both are still restarted.
func TestOnlyAStoppedServiceIsContested(t *testing.T) {
	for _, crashes := range []bool{true, false} {
		withConverged(t, "service/a", func(t *testing.T, g *testRunner, r *watchedResource) {
			g.set(t, "two", fakeService{watchedResource: r, crashes: crashes})
			g.driftRepeatedly(r, 600, time.Second)
			g.wantContested(t, !crashes)
			if got := r.applyCount(); got < 15 || got > 30 {
				t.Errorf("crashes %t: got %d starts in ten minutes, want about one a minute after the first", crashes, got)
			}
		})
	}
}

func TestContestedFileBlocksRestartsButNotStarts(t *testing.T) {
	withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
		down, running := newWatched("service/down", "file"), newWatched("service/running", "file")
		g.set(t, "two", r, fakeService{watchedResource: down}, fakeService{watchedResource: running, runs: true})
		g.driftRepeatedly(r, 10, time.Second)
		g.driftRepeatedly(down, 1, time.Second)
		g.driftRepeatedly(running, 1, time.Second)
		if down.applyCount() != 1 || running.applyCount() != 0 {
			t.Errorf("got %d starts and %d restarts, want 1 and 0", down.applyCount(), running.applyCount())
		}
	})
}

func TestEveryFailedRetryIsReported(t *testing.T) {
	withConverged(t, "file/a", func(t *testing.T, g *testRunner, r *watchedResource) {
		r.fail(errors.New("no space"))
		g.driftRepeatedly(r, 1, 20*time.Second)
		g.lastReport()
		got := 0
		for _, report := range g.reports {
			got += len(report.Changes)
		}
		if want := r.applyCount(); got != want || want < 3 {
			t.Errorf("got %d changes, want %d", got, want)
		}
	})
}

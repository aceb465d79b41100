package converge_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// interrupting is a fake resource whose change restarts a service if *up is true. Such a change must wait for the machine's turn, the
// servers' permission to interrupt a service. fresh marks a service that has never run.
type interrupting struct {
	*watchedResource
	up    *bool
	fresh bool
}

func (s interrupting) Check(ctx context.Context) (converge.Change, error) {
	change, err := s.watchedResource.Check(ctx)
	change.Interruptions = s.interruptions
	return change, err
}

func (s interrupting) interruptions(context.Context) (interruption.List, error) {
	if *s.up {
		return interruption.Restart([]string{"db"}, s.name+" changes"), nil
	}
	return nil, nil
}

func (s interrupting) Traits() converge.Traits {
	traits := s.watchedResource.Traits()
	traits.Service = &resumable{fakeService: fakeService{runs: true}, fresh: s.fresh}
	return traits
}

// setWaiting gives the runner a plan in which the machine waits for its turn, and returns the report of the first run.
func (g *testRunner) setWaiting(t *testing.T, resources ...converge.Resource) converge.Report {
	t.Helper()
	if err := g.Set(converge.Plan{Resources: resources, Epoch: "one", Wait: true}); err != nil {
		t.Fatal(err)
	}
	return g.lastReport()
}

func newDiffering(name string, after ...string) *watchedResource {
	h := newWatched(name, after...)
	h.drift()
	return h
}

func errorsOf(run *converge.Run) []string {
	var list []string
	for _, o := range run.Outcomes {
		if o.Err != nil {
			list = append(list, o.Resource+" "+o.Err.Error())
		}
	}
	return list
}

func TestInterruptingChangeWaitsWithoutBlockingOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := startRunner(t), true
		conf, other, service := interrupting{watchedResource: newDiffering("file/a"), up: &up}, newDiffering("file/b"), newDiffering("service/db", "file")
		r := g.setWaiting(t, conf, other, service)
		if diff := cmp.Diff([]string{"file/a waits for its turn: restart db: file/a changes"}, errorsOf(r.Run)); diff != "" {
			t.Error(diff)
		}
		if conf.applyCount() != 0 || other.applyCount() != 1 || service.applyCount() != 1 {
			t.Errorf("applied %d, %d and %d times, want 0, 1 and 1", conf.applyCount(), other.applyCount(), service.applyCount())
		}
		if len(r.Changes) != 2 || r.Run.Failed() != nil || r.Run.Err() == nil {
			t.Errorf("changes %v, failed %v, error %v; want two changes and a wait that is not a failure", r.Changes, r.Run.Failed(), r.Run.Err())
		}
		// Waiting is not a failure, so there are no retries: only the full check looks at the resource, about once a minute.
		before := conf.checks.Load()
		time.Sleep(10 * time.Minute)
		if n := conf.checks.Load() - before; n < 8 || n > 12 || conf.applyCount() != 0 {
			t.Errorf("%d checks within ten minutes, and %d changes; want about 10 and 0", n, conf.applyCount())
		}
	})
}

func TestATurnTakesEffectAtOnceInBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := startRunner(t), true
		conf := interrupting{watchedResource: newDiffering("file/a"), up: &up}
		g.setWaiting(t, conf)
		begin := time.Now()
		g.SetWait(false)
		if r := g.lastReport(); conf.applyCount() != 1 || r.Run.Err() != nil || r.First || time.Since(begin) != 0 {
			t.Errorf("with a turn: %d changes, %v; want 1 at once", conf.applyCount(), r.Run.Err())
		}
		g.SetWait(true)
		conf.drift()
		g.Touch(conf.trigger())
		time.Sleep(time.Second)
		if r := g.lastReport(); conf.applyCount() != 1 || !r.Run.Outcomes[0].Waits() {
			t.Errorf("without a turn: %d changes, %v; want the repair to wait", conf.applyCount(), r.Run.Err())
		}
		// The file matched before, so the delayed repair is still reported as drift.
		g.SetWait(false)
		if r := g.lastReport(); len(r.Changes) != 1 || !r.Changes[0].Drift {
			t.Errorf("changes = %v, want one repair of drift", r.Changes)
		}
	})
}

// A service that is restarted for a file has not drifted, however long the file waited.
func TestWhatFollowsFromATurnIsNoDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := startRunner(t), true
		conf, service := interrupting{watchedResource: newDiffering("file/a"), up: &up}, newWatched("service/db", "file")
		conf.onApply = service.drift
		g.setWaiting(t, conf, service)
		g.SetWait(false)
		if r := g.lastReport(); len(r.Changes) != 2 || r.Changes[0].Drift || r.Changes[1].Drift {
			t.Errorf("changes = %v, want two that are not drift", r.Changes)
		}
		// The same difference without a change of the file is drift.
		service.drift()
		if r := g.wake(); len(r.Changes) != 1 || !r.Changes[0].Drift {
			t.Errorf("changes = %v, want one repair of drift", r.Changes)
		}
	})
}

func TestChangeToAStoppedServiceNeedsNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := startRunner(t), true
		conf := interrupting{watchedResource: newDiffering("file/a"), up: &up}
		service := newWatched("service/db", "file")
		g.setWaiting(t, conf, service)
		up = false
		service.drift()
		g.Touch(service.trigger())
		time.Sleep(time.Second)
		if r := g.lastReport(); conf.applyCount() != 1 || service.applyCount() != 1 || r.Run.Err() != nil {
			t.Errorf("the file was written %d times, the service started %d times: %v", conf.applyCount(), service.applyCount(), r.Run.Err())
		}
	})
}

// While a package change waits for the turn, three of its successors wait too: a user whose group the package may create, a service
// that has never run, and a file that depends on the package by name. An unrelated error stays a failure, and an existing service that
// is down is started.
func TestResourcesThatNeedAWaitingChangeWaitToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up, down := startRunner(t), true, false
		waiting := interrupting{watchedResource: newDiffering("package/all"), up: &up}
		missing, broken := newDiffering("user/a", "package"), newDiffering("user/b", "package")
		missing.fail(errs.New(errs.NotFound, "no such group"))
		broken.fail(errors.New("disk full"))
		fresh := interrupting{watchedResource: newDiffering("service/new", "package"), up: &down, fresh: true}
		old := interrupting{watchedResource: newDiffering("service/old", "package"), up: &down}
		inside := newDiffering("file/inside", "package/all")
		r := g.setWaiting(t, waiting, missing, broken, fresh, old, inside)
		want := []string{
			"package/all waits for its turn: restart db: package/all changes",
			"user/a waits for its turn with package/all: no such group",
			"user/b disk full",
			"service/new waits for its turn with package/all",
			"file/inside waits for its turn with package/all",
		}
		if diff := cmp.Diff(want, errorsOf(r.Run)); diff != "" {
			t.Error(diff)
		}
		if fresh.applyCount() != 0 || old.applyCount() != 1 || inside.applyCount() != 0 {
			t.Errorf("applied %d, %d and %d times, want 0, 1 and 0", fresh.applyCount(), old.applyCount(), inside.applyCount())
		}
		if err := r.Run.Failed(); err == nil || !strings.Contains(err.Error(), "disk full") {
			t.Errorf("Failed = %v, want disk full", err)
		}
		missing.fail(nil)
		broken.fail(nil)
		g.SetWait(false)
		if r := g.lastReport(); r.Run.Err() != nil {
			t.Error(r.Run.Err())
		}
	})
}

// divided is a resource that can apply a part of its change without interrupting the service.
type divided struct {
	interrupting
	parts int
	err   error
}

func (d *divided) Check(ctx context.Context) (converge.Change, error) {
	change, err := d.interrupting.Check(ctx)
	change.ApplyRest = d.applyRest
	return change, err
}

func (d *divided) applyRest(context.Context) error {
	d.parts++
	return d.err
}

func TestAPartGoesOnWhileTheRestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := startRunner(t), true
		d := &divided{interrupting: interrupting{watchedResource: newDiffering("package/all"), up: &up}}
		if r := g.setWaiting(t, d); d.parts != 1 || d.applyCount() != 0 || !r.Run.Outcomes[0].Waits() {
			t.Errorf("%d parts, %d changes, %v; want one part applied and the rest waiting", d.parts, d.applyCount(), r.Run.Err())
		}
		d.err = errors.New("refused")
		if r := g.wake(); r.Run.Failed() == nil || len(r.Changes) != 1 {
			t.Errorf("a part that fails: %v, %v; want a reported failure", r.Run.Err(), r.Changes)
		}
	})
}

func TestInterruptionsAreNotAskedForUnlessTheMachineWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := startRunner(t)
		conf := interrupting{watchedResource: newDiffering("file/a")} // up is nil, so interruptions would panic
		if r := g.set(t, "one", conf); r.Run.Err() != nil || conf.applyCount() != 1 {
			t.Error(r.Run.Err())
		}
	})
}

func TestCheckSaysWhatAChangeWouldInterrupt(t *testing.T) {
	up := true
	conf := interrupting{watchedResource: newDiffering("file/a"), up: &up}
	run, err := converge.Check(t.Context(), []converge.Resource{conf, newDiffering("file/b")})
	if err != nil || run.Outcomes[0].Interruptions.String() != "restart db: file/a changes" || len(run.Outcomes[1].Interruptions) > 0 || conf.applyCount() != 0 {
		t.Errorf("Check = %+v, %v; want an interruption only for file/a, and nothing applied", run, err)
	}
}

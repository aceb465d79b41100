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
)

// serving is a thing whose change interrupts something while up.
type serving struct {
	*heard
	up    *bool
	fresh bool
}

func (s serving) Interrupts(context.Context) (string, error) {
	if *s.up {
		return "restart db: " + s.name + " changes", nil
	}
	return "", nil
}

func (s serving) New(context.Context) (bool, error) { return s.fresh, nil }

// hold gives a runner resources while the machine waits for its turn.
func (g *rig) hold(t *testing.T, resources ...converge.Resource) converge.Report {
	t.Helper()
	if err := g.Set(converge.Plan{Resources: resources, Epoch: "one", Wait: true}); err != nil {
		t.Fatal(err)
	}
	return g.last()
}

func spoiled(name string, after ...string) *heard {
	h := newHeard(name, after...)
	h.spoil()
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

func TestWhatInterruptsWaitsAndHoldsBackNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := start(t), true
		conf, other, service := serving{heard: spoiled("file/a"), up: &up}, spoiled("file/b"), spoiled("service/db", "file")
		r := g.hold(t, conf, other, service)
		if diff := cmp.Diff([]string{"file/a waits for its turn: restart db: file/a changes"}, errorsOf(r.Run)); diff != "" {
			t.Error(diff)
		}
		if conf.times() != 0 || other.times() != 1 || service.times() != 1 {
			t.Errorf("applied %d, %d and %d times, want 0, 1 and 1", conf.times(), other.times(), service.times())
		}
		if len(r.Changes) != 2 || r.Run.Failed() != nil || r.Run.Err() == nil {
			t.Errorf("changes %v, failed %v, error %v", r.Changes, r.Run.Failed(), r.Run.Err())
		}
		// It is no failure: it is looked at with all the others, and has no attempts of its own.
		before := conf.checks.Load()
		time.Sleep(10 * time.Minute)
		if n := conf.checks.Load() - before; n < 8 || n > 12 || conf.times() != 0 {
			t.Errorf("%d checks within ten minutes, and %d changes", n, conf.times())
		}
	})
}

func TestATurnTakesEffectAtOnceInBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := start(t), true
		conf := serving{heard: spoiled("file/a"), up: &up}
		g.hold(t, conf)
		begin := time.Now()
		g.SetWait(false)
		if r := g.last(); conf.times() != 1 || r.Run.Err() != nil || r.First || time.Since(begin) != 0 {
			t.Errorf("with a turn: %d changes, %v", conf.times(), r.Run.Err())
		}
		g.SetWait(true)
		conf.spoil()
		g.Touch(conf.trigger())
		time.Sleep(time.Second)
		if r := g.last(); conf.times() != 1 || !r.Run.Outcomes[0].Waits() {
			t.Errorf("without one: %d changes, %v", conf.times(), r.Run.Err())
		}
		// It was right before, however long it waited.
		g.SetWait(false)
		if r := g.last(); len(r.Changes) != 1 || !r.Changes[0].Drift {
			t.Errorf("the repair: %v", r.Changes)
		}
	})
}

// A service that is restarted for a file has not drifted, however long the file waited.
func TestWhatFollowsFromATurnIsNoDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := start(t), true
		conf, service := serving{heard: spoiled("file/a"), up: &up}, newHeard("service/db", "file")
		conf.touches = service.spoil
		g.hold(t, conf, service)
		g.SetWait(false)
		if r := g.last(); len(r.Changes) != 2 || r.Changes[0].Drift || r.Changes[1].Drift {
			t.Errorf("changes %v", r.Changes)
		}
		// The same by itself is drift.
		service.spoil()
		if r := g.wake(); len(r.Changes) != 1 || !r.Changes[0].Drift {
			t.Errorf("changes %v", r.Changes)
		}
	})
}

func TestWhatIsDownNeedsNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := start(t), true
		conf := serving{heard: spoiled("file/a"), up: &up}
		service := newHeard("service/db", "file")
		g.hold(t, conf, service)
		up = false
		service.spoil()
		g.Touch(service.trigger())
		time.Sleep(time.Second)
		if r := g.last(); conf.times() != 1 || service.times() != 1 || r.Run.Err() != nil {
			t.Errorf("the file was written %d times, the service started %d times: %v", conf.times(), service.times(), r.Run.Err())
		}
	})
}

func TestWhatComesWithAChangeWaitsWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up, down := start(t), true, false
		held := serving{heard: spoiled("package/all"), up: &up}
		missing, broken := spoiled("user/a", "package"), spoiled("user/b", "package")
		missing.fail(errs.New(errs.NotFound, "no such group"))
		broken.fail(errors.New("disk full"))
		fresh, old := serving{spoiled("service/new", "package"), &down, true}, serving{spoiled("service/old", "package"), &down, false}
		inside := spoiled("file/inside", "package/all")
		r := g.hold(t, held, missing, broken, fresh, old, inside)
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
		if fresh.times() != 0 || old.times() != 1 || inside.times() != 0 {
			t.Errorf("applied %d, %d and %d times, want 0, 1 and 0", fresh.times(), old.times(), inside.times())
		}
		if err := r.Run.Failed(); err == nil || !strings.Contains(err.Error(), "disk full") {
			t.Errorf("the failure: %v", err)
		}
		missing.fail(nil)
		broken.fail(nil)
		g.SetWait(false)
		if r := g.last(); r.Run.Err() != nil {
			t.Error(r.Run.Err())
		}
	})
}

// divided is a thing of which a part interrupts nothing.
type divided struct {
	serving
	parts int
	err   error
}

func (d *divided) ApplyRest(context.Context) error {
	d.parts++
	return d.err
}

func TestAPartGoesOnWhileTheRestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, up := start(t), true
		d := &divided{serving: serving{heard: spoiled("package/all"), up: &up}}
		if r := g.hold(t, d); d.parts != 1 || d.times() != 0 || !r.Run.Outcomes[0].Waits() {
			t.Errorf("%d parts, %d changes, %v", d.parts, d.times(), r.Run.Err())
		}
		d.err = errors.New("refused")
		if r := g.wake(); r.Run.Failed() == nil || len(r.Changes) != 1 {
			t.Errorf("a part that fails: %v, %v", r.Run.Err(), r.Changes)
		}
	})
}

func TestNobodyIsAskedWhoNeedNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := start(t)
		conf := serving{heard: spoiled("file/a")} // it would panic
		if r := g.set(t, "one", conf); r.Run.Err() != nil || conf.times() != 1 {
			t.Error(r.Run.Err())
		}
	})
}

func TestCheckSaysWhatAChangeWouldInterrupt(t *testing.T) {
	up := true
	conf := serving{heard: spoiled("file/a"), up: &up}
	run, err := converge.Check(t.Context(), []converge.Resource{conf, spoiled("file/b")})
	if err != nil || run.Outcomes[0].Interrupts != "restart db: file/a changes" || run.Outcomes[1].Interrupts != "" || conf.times() != 0 {
		t.Errorf("%+v, %v", run, err)
	}
}

package converge_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var errSiteDown = errors.New("the site does not answer")

type fetching struct{ *heard }

func (fetching) FetchFailed(_ context.Context, err error) bool { return errors.Is(err, errSiteDown) }

func failedFetch(name string, err error) fetching {
	f := fetching{spoiled(name)}
	f.fail(err)
	return f
}

type resumable struct {
	unit
	fresh, resumed bool
}

func (r *resumable) New(context.Context) (bool, error) { return r.fresh, nil }
func (r *resumable) Resume(context.Context) error      { r.resumed = true; return nil }

func TestFailedFetchKeepsNoServiceDown(t *testing.T) {
	for name, c := range map[string]struct {
		err               error
		alsoBlocked       string
		runs, fresh, want bool
	}{
		"it is down":                   {err: errSiteDown, alsoBlocked: "file/conf", want: true},
		"it runs":                      {err: errSiteDown, alsoBlocked: "file/conf", runs: true},
		"it has never run":             {err: errSiteDown, alsoBlocked: "file/conf", fresh: true},
		"its disk is not mounted":      {err: errSiteDown, alsoBlocked: "filesystem/data"},
		"its data is half restored":    {err: errSiteDown, alsoBlocked: "backup/restore"},
		"its package is half unpacked": {err: errors.New("dpkg has failed"), alsoBlocked: "file/conf"},
	} {
		synctest.Test(t, func(t *testing.T) {
			service := &resumable{unit: unit{heard: spoiled("service/db", "package", c.alsoBlocked), runs: c.runs}, fresh: c.fresh}
			start(t).hold(t, failedFetch("package/all", c.err), spoiled(c.alsoBlocked, "package"), service)
			if service.resumed != c.want || service.times() > 0 {
				t.Errorf("%s: resumed is %t after %d changes, want %t after none", name, service.resumed, service.times(), c.want)
			}
		})
	}
}

type retiring struct{ *heard }

func (retiring) Retires() bool { return true }

func TestOldSoftwareStaysUntilTheNewIsFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next, old := failedFetch("download/app-2", errSiteDown), retiring{spoiled("download/app-1")}
		start(t).hold(t, next, old)
		if old.times() != 0 {
			t.Fatal("the old version was removed although the new one is missing")
		}
		next.fail(nil)
		time.Sleep(2 * time.Second)
		if old.times() != 1 {
			t.Error("the old version was not removed in the run that fetched the new one")
		}
	})
}

func TestFileThatCannotBeRepairedKeepsNoServiceDown(t *testing.T) {
	for _, wasRight := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			file, service := newHeard("file/note"), &resumable{unit: unit{heard: newHeard("service/db", "file")}}
			file.fail(errors.New("read-only file system"))
			if !wasRight {
				file.spoil()
			}
			g := start(t)
			g.hold(t, file, service)
			g.undo(file, 1, time.Minute)
			g.undo(service.heard, 1, time.Minute)
			synctest.Wait()
			if service.resumed != wasRight {
				t.Errorf("resumed is %t, want %t: only a file that was never installed may keep it down", service.resumed, wasRight)
			}
		})
	}
}

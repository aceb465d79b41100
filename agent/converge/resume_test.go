package converge_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var errSiteDown = errors.New("the site does not answer")

type fetching struct{ *watchedResource }

func (fetching) FetchFailed(_ context.Context, err error) bool { return errors.Is(err, errSiteDown) }

func failedFetch(name string, err error) fetching {
	f := fetching{newDiffering(name)}
	f.fail(err)
	return f
}

// resumable is a fake service that records whether it was restarted with its installed software. fresh means that it has never run.
type resumable struct {
	unit
	fresh, resumed bool
}

func (r *resumable) New(context.Context) (bool, error) { return r.fresh, nil }
func (r *resumable) Resume(context.Context) error      { r.resumed = true; return nil }

func TestServiceIsRestartedDespiteAFailedFetch(t *testing.T) {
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
			service := &resumable{unit: unit{watchedResource: newDiffering("service/db", "package", c.alsoBlocked), runs: c.runs}, fresh: c.fresh}
			startRunner(t).setWaiting(t, failedFetch("package/all", c.err), newDiffering(c.alsoBlocked, "package"), service)
			if service.resumed != c.want || service.applyCount() > 0 {
				t.Errorf("%s: resumed is %t after %d changes, want %t after none", name, service.resumed, service.applyCount(), c.want)
			}
		})
	}
}

type retiring struct{ *watchedResource }

func (retiring) Retires() bool { return true }

func TestOldSoftwareStaysUntilTheNewIsFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next, old := failedFetch("download/app-2", errSiteDown), retiring{newDiffering("download/app-1")}
		startRunner(t).setWaiting(t, next, old)
		if old.applyCount() != 0 {
			t.Fatal("the old version was removed although the new one is missing")
		}
		next.fail(nil)
		time.Sleep(2 * time.Second)
		if old.applyCount() != 1 {
			t.Error("the old version was not removed in the run that fetched the new one")
		}
	})
}

func TestServiceIsRestartedDespiteAFailedFileRepair(t *testing.T) {
	for _, wasRight := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			file, service := newWatched("file/note"), &resumable{unit: unit{watchedResource: newWatched("service/db", "file")}}
			file.fail(errors.New("read-only file system"))
			if !wasRight {
				file.drift()
			}
			g := startRunner(t)
			g.setWaiting(t, file, service)
			g.driftRepeatedly(file, 1, time.Minute)
			g.driftRepeatedly(service.watchedResource, 1, time.Minute)
			synctest.Wait()
			if service.resumed != wasRight {
				t.Errorf("resumed is %t, want %t: only a file that was never installed may keep it down", service.resumed, wasRight)
			}
		})
	}
}

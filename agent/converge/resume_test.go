package converge_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
)

var errSiteDown = errors.New("the site does not answer")

// fetching is a fake resource that downloads software. Only errSiteDown is a failed fetch, which leaves the installed software intact.
type fetching struct{ *watchedResource }

func (f fetching) Traits() converge.Traits {
	traits := f.watchedResource.Traits()
	traits.FetchFailed = func(_ context.Context, err error) bool { return errors.Is(err, errSiteDown) }
	return traits
}

// failedFetch returns a resource that needs a change, and whose Apply fails with err.
func failedFetch(name string, err error) fetching {
	f := fetching{newDiffering(name)}
	f.fail(err)
	return f
}

// resumable is a fake service that records whether it was restarted with its installed software. fresh means that it has never run.
type resumable struct {
	fakeService
	fresh, resumed bool
}

func (r *resumable) Traits() converge.Traits {
	traits := r.watchedResource.Traits()
	traits.Service = r
	return traits
}

func (r *resumable) New(context.Context) (bool, error) { return r.fresh, nil }
func (r *resumable) Resume(context.Context) error      { r.resumed = true; return nil }

// Installing packages fails with err, which blocks the service and one more of its dependencies (alsoBlocked). The service is restarted
// with its old software only if it is down, has run before, has its data, and that software is intact.
func TestServiceIsRestartedDespiteAFailedFetch(t *testing.T) {
	for name, c := range map[string]struct {
		err                         error
		alsoBlocked                 string
		runs, neverRan, wantResumed bool
	}{
		"it is down":                   {err: errSiteDown, alsoBlocked: "file/conf", wantResumed: true},
		"it runs":                      {err: errSiteDown, alsoBlocked: "file/conf", runs: true},
		"it has never run":             {err: errSiteDown, alsoBlocked: "file/conf", neverRan: true},
		"its disk is not mounted":      {err: errSiteDown, alsoBlocked: "filesystem/data"},
		"its data is half restored":    {err: errSiteDown, alsoBlocked: "backup/restore"},
		"its package is half unpacked": {err: errors.New("dpkg has failed"), alsoBlocked: "file/conf"},
	} {
		synctest.Test(t, func(t *testing.T) {
			db := fakeService{watchedResource: newDiffering("service/db", "package", c.alsoBlocked), runs: c.runs}
			service := &resumable{fakeService: db, fresh: c.neverRan}
			startRunner(t).setWaiting(t, failedFetch("package/all", c.err), newDiffering(c.alsoBlocked, "package"), service)
			if service.resumed != c.wantResumed || service.applyCount() > 0 {
				t.Errorf("%s: resumed is %t after %d changes, want %t after none", name, service.resumed, service.applyCount(), c.wantResumed)
			}
		})
	}
}

// retiring is a fake resource whose Apply removes old software.
type retiring struct{ *watchedResource }

func (r retiring) Traits() converge.Traits {
	traits := r.watchedResource.Traits()
	traits.Retires = true
	return traits
}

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

// A service goes down while its file cannot be written. It is restarted if the file matched earlier, but not if the file was never
// installed.
func TestServiceIsRestartedDespiteAFailedFileRepair(t *testing.T) {
	for _, matchedBefore := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			file, service := newWatched("file/note"), &resumable{fakeService: fakeService{watchedResource: newWatched("service/db", "file")}}
			file.fail(errors.New("read-only file system"))
			if !matchedBefore {
				file.drift()
			}
			g := startRunner(t)
			g.setWaiting(t, file, service)
			g.driftRepeatedly(file, 1, time.Minute)
			g.driftRepeatedly(service.watchedResource, 1, time.Minute)
			synctest.Wait()
			if service.resumed != matchedBefore {
				t.Errorf("resumed is %t, want %t: only a file that was never installed may keep it down", service.resumed, matchedBefore)
			}
		})
	}
}

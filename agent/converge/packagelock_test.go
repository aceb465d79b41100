package converge_test

import (
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/converge"
)

// While the pool's package versions are not locked yet, a service that is down is restarted and its old software stays installed.
func TestPendingLockKeepsServicesAndTheirSoftware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := &resumable{fakeService: fakeService{watchedResource: newDiffering("service/db", "package")}}
		old := retiring{newDiffering("download/app-1")}
		startRunner(t).setWaiting(t, failedFetch("package/all", converge.LockPending{}), old, service)
		if !service.resumed || old.applyCount() > 0 {
			t.Errorf("resumed is %t, and the old software was removed %d times; want true and 0", service.resumed, old.applyCount())
		}
	})
}

// Waiting for the pool's package versions is never a failure. On a machine that was set up before, the change also counts as deferred,
// because the machine works as before. At first boot there is no earlier state to keep working in.
func TestPendingLockExcusesOnlyMachinesThatHaveServed(t *testing.T) {
	for _, firstBoot := range []bool{true, false} {
		o := converge.Outcome{Err: converge.LockPending{FirstBoot: firstBoot}}
		if o.Failure() != nil || o.Deferred() == firstBoot {
			t.Errorf("first boot %t: the failure is %v, and deferred is %t; want no failure, and deferred only after the first boot",
				firstBoot, o.Failure(), o.Deferred())
		}
	}
}

package converge_test

import (
	"testing"
	"testing/synctest"

	"github.com/provisionr/provisionr/agent/converge"
)

func TestPendingLockKeepsServicesAndTheirSoftware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service, old := &resumable{unit: unit{heard: spoiled("service/db", "package")}}, retiring{spoiled("download/app-1")}
		start(t).hold(t, failedFetch("package/all", converge.LockPending{}), old, service)
		if !service.resumed || old.times() > 0 {
			t.Errorf("resumed is %t, and the old software was removed %d times", service.resumed, old.times())
		}
	})
}

func TestPendingLockExcusesOnlyMachinesThatHaveServed(t *testing.T) {
	for _, firstBoot := range []bool{true, false} {
		o := converge.Outcome{Err: converge.LockPending{FirstBoot: firstBoot}}
		if o.Failure() != nil || o.Deferred() == firstBoot {
			t.Errorf("first boot %t: the failure is %v, and deferred is %t", firstBoot, o.Failure(), o.Deferred())
		}
	}
}

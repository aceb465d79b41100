package differences

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/machine/pkgsum"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

var (
	usual    = list{"accounts/root": "UID 0", "ports/80/tcp": "opened by web.service"}
	withPort = list{"accounts/root": "UID 0", "ports/80/tcp": "opened by web.service", "ports/2888/tcp": "opened by web.service"}
)

func surveyedFleet(all ...list) *fleet {
	f := newFleet(make([]list, len(all))...)
	for i, m := range f.machines {
		f.lists[m.Metadata.Name], m.Status.Facts.SurveyDigest = all[i], pkgsum.Of(all[i])
	}
	return f
}

func TestTheOddMachineIsNamed(t *testing.T) {
	f := surveyedFleet(usual, list{"accounts/root": "UID 0", "accounts/eve": "UID 0"}, usual, usual)
	f.expect(t, "web-2 has other accounts than the rest of pool web|account eve: UID 0 on web-2, missing on web-[1,3-4]|provisionr exec web-2 -- ")
	f.expect(t, "web-2 has other ports than the rest of pool web|port 80/tcp: closed on web-2, opened by web.service on web-[1,3-4]|")
	if n := f.asked.Load(); n != 2 {
		t.Errorf("%d agents were queried, want 2", n)
	}
}

func TestWithoutAMajorityBothSidesAreNamed(t *testing.T) {
	f := surveyedFleet(usual, withPort)
	f.expect(t, "The machines of pool web differ in their ports|port 2888/tcp: closed on web-1, opened by web.service on web-2|an elected leader")
	f.expect(t, "provisionr exec web-1 web-2 -- ss")
}

func TestALeadersPortIsExpected(t *testing.T) {
	for leader, want := range map[string]string{"web-3": "(web-3 leads by the check primary)||expected=true", "web-1": "expected=false"} {
		f := surveyedFleet(usual, usual, withPort)
		f.pool.Spec.Checks = []*provisionrv1.Check{{Name: "primary", On: "one"}}
		f.proofs = []*provisionrv1.Proof{{Machine: leader, Observer: leader, Assumption: "check.primary", Holds: new(true)}}
		f.expect(t, want)
	}
}

func TestMachinesFromOtherImagesAreNotCompared(t *testing.T) {
	f := surveyedFleet(usual, withPort)
	f.machines[1].Spec.Provider = "west"
	f.expect(t, "")
}

func TestADifferenceThatHasPassedIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := surveyedFleet(usual, withPort)
		f.expect(t, "port 2888/tcp")
		f.lists["web-2"] = usual // The machine has not reported the new digest yet.
		time.Sleep(surveys.maxAge)
		f.expect(t, "")
	})
}

package notify

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestFailingWorkflowIsToldOnceADayAndWhenItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, to, since := state.New(), &inbox{}, timestamppb.Now()
		// Each call has a new leader.
		expect := func(f *provisionrv1.TriggerFailure, want string) {
			t.Helper()
			tx := store.Begin()
			tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "backup"}, Status: &provisionrv1.WorkflowStatus{Failure: f}})
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			store.Publish()
			to.texts = nil
			leads(t, store, to)
			if got := strings.Join(to.texts, ""); len(to.texts) != min(1, len(want)) || !strings.Contains(got, want) {
				t.Errorf("got %q, want %q", to.texts, want)
			}
		}
		expect(&provisionrv1.TriggerFailure{Count: 1, Since: since, Run: "backup-1"}, "https://s1:7443/runs/backup-1")
		expect(&provisionrv1.TriggerFailure{Count: 12, Since: since}, "")
		time.Sleep(warningRepeat)
		expect(&provisionrv1.TriggerFailure{Count: 99, Since: since}, "has failed 99 times in a row")
		expect(nil, "no longer needs a person")
		expect(nil, "")
	})
}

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
		// expect stores a workflow's failure (nil for none) and runs a new leader. It expects one notice that contains want, or none
		// for "".
		expect := func(f *provisionrv1.TriggerFailure, want string) {
			t.Helper()
			tx := store.Begin()
			tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "backup"}, Status: &provisionrv1.WorkflowStatus{Failure: f}})
			if err := tx.Commit(); err != nil {
				t.Fatal(err)
			}
			store.Publish()
			to.texts = nil
			runAsLeader(t, store, to)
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

// Events are recognised by their structured fields, whatever their messages say.
func TestEventsAreReadByTheirFields(t *testing.T) {
	events := []*provisionrv1.Event{
		{Reason: "NoticeSent", Message: "reworded", NoticeTarget: "test", NoticeKey: workflowKey("backup", failing)},
		{Reason: "WorkflowAcknowledged", Message: "reworded", Subject: "workflow/backup"},
	}
	store := state.New()
	tx := store.Begin()
	tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "backup"}})
	for _, e := range events {
		tx.AddEvent(e, nil)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	n := New(Config{Sender: newSender(store), Target: &inbox{}})
	n.loadAlarms(store.Read())
	if notice, due := n.workflowNotice("backup"); !due || notice.State != acknowledged {
		t.Errorf("%v: got %v, want a notice of the acknowledgement", events, notice)
	}
}

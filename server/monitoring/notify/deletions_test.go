package notify

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestKeptInstanceIsAnnouncedOnce(t *testing.T) {
	store, to := state.New(), &inbox{}
	tx := store.Begin()
	tx.PutCluster(&provisionrv1.Cluster{KeptInstances: []*provisionrv1.KeptInstance{
		{Id: "m-1", Provider: "east", Slot: "db-1"}, {Id: "m-2", Provider: "east", Deleted: true},
	}})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	w := &Warner{Sender: newSender(store), Targets: []Target{to}}
	w.announceWaitingDeletions(t.Context())
	w.announceWaitingDeletions(t.Context())
	if len(to.texts) != 1 || !strings.Contains(to.texts[0], "provisionr delete machine m-1") {
		t.Errorf("got the notices %q, want one with the command that deletes m-1", to.texts)
	}
}

func TestNoticeOfAMachineThatWaitsForAPersonHasTheApproval(t *testing.T) {
	m := &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: &provisionrv1.MachineSpec{Pool: "db", Slot: "db-1"},
		Status: &provisionrv1.MachineStatus{Repair: &provisionrv1.Repair{}},
	}
	before := silenceKey(m, 1)
	m.Status.Repair.Answers = true
	if silenceKey(m, 1) == before {
		t.Error("no new notice is sent when the repair begins to wait for a person")
	}
	if got := silenceNotice(m, 1).Remedies[1].GetCommand(); got != "provisionr machine replace m-1" {
		t.Errorf("got the remedy %q, want the approval", got)
	}
}

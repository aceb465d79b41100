package notify

import (
	"context"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// maxDeletionWarnings bounds the waiting deletions that are warned about at a time, because a provider returns with all its machines at once.
const maxDeletionWarnings = 5

// announceWaitingDeletions tells the operators, once a day, of the instances and draining machines that stay because they may have the only
// copy of some data.
func (w *Warner) announceWaitingDeletions(ctx context.Context) {
	var waiting []*provisionrv1.Event
	snapshot := w.Store.Read()
	for _, k := range snapshot.Cluster().GetKeptInstances() {
		if !k.GetDeleted() {
			message := findings.KeptInstance(k) + "; it stays until you run `provisionr delete machine " + k.GetId() + "`"
			waiting = append(waiting, event.DeletionWaits.ByName("", k.GetId(), k.GetSlot(), message))
		}
	}
	for m := range snapshot.Machines() {
		if findings.LastBackupFails(m) && poolview.StaysForLastBackup(snapshot, m) {
			waiting = append(waiting, event.DeletionWaits.New(m,
				findings.Name(m)+" stays because its last backup fails; "+poolview.LastBackupAdvice(m)))
		}
	}
	for _, e := range waiting[:min(len(waiting), maxDeletionWarnings)] {
		w.Raise(ctx, e)
	}
}

package notify

import (
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// comparisonTime is how long a restored cluster may wait for providers and agents before people are told.
const comparisonTime = 2 * time.Minute

// notifyRecovery sends one notice if a restored cluster needs an operator. After a restore from a snapshot, the cluster pauses and
// compares the snapshot with the real machines, and resumes by itself only if they match. The notice is sent if there are differences, or
// a takeover to confirm, once the comparison has finished or comparisonTime has passed.
func (n *Notifier) notifyRecovery(ctx context.Context, snapshot *state.Snapshot) {
	const subject = "the cluster waits after a restore"
	recovery := snapshot.Cluster().GetRecovery()
	started := recovery.GetStarted().AsTime()
	stillComparing := !recovery.GetCompared() && time.Since(started) < comparisonTime
	needsPerson := len(recovery.GetDifferences()) > 0 || state.Unconfirmed(snapshot.Cluster())
	if !needsPerson || stillComparing || n.notified(snapshot, "", subject, started) {
		return
	}
	n.send(ctx, subject, Notice{Subject: subject, Message: state.RecoveryWait, Remedies: []*provisionrv1.Remedy{
		{Command: "provisionr status", Effect: "lists what differs from the snapshot"},
		{Command: "provisionr cluster resume", Effect: "shows what resuming does, and asks"},
	}})
}

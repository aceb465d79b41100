package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/lasting"
	"github.com/provisionr/provisionr/server/state/replay"
)

const (
	// pruneAttributionsEvery is how often, counted in rows, the attributions of things that have ended are dropped. An attribution
	// records that a user has created or seen something, so that it can be reviewed when the user leaves.
	pruneAttributionsEvery = 1000
	// maxAttributions bounds the table. When it is full, the oldest rows are dropped.
	maxAttributions = 100 * pruneAttributionsEvery
)

// attribute records that the caller was given something that is not itself stored in the state, such as a client certificate.
func (a *applier) attribute(c *raftlogv1.Attribution) *errs.Error {
	if c.GetKind() == "" || proto.Size(c) > maxMessage {
		return errs.New(errs.Invalid, "an attribution needs a kind, and may have at most %d bytes", maxMessage)
	}
	a.attributeToCaller(proto.CloneOf(c))
	return nil
}

// attributeToCaller records that the caller, if it is a user, created the object that row names, such as a token or a workflow. The
// object must already be stored.
func (a *applier) attributeToCaller(row *raftlogv1.Attribution) {
	if caller := a.request.GetCaller(); caller.GetKind() == string(pki.User) {
		a.attributeTo(caller.GetName(), row)
	}
}

// attributeTo stores an attribution for a user. Package lasting identifies the attributed object, and decides whether it is still in force.
func (a *applier) attributeTo(user string, row *raftlogv1.Attribution) {
	if a.Replays(replay.AccessOutlivesUsers) {
		return
	}
	if a.AttributionCount()%pruneAttributionsEvery == 0 {
		a.pruneAttributions()
	}
	row.User = user
	row.Time = a.now
	row.Identity = lasting.Identity(&a.Snapshot, row)
	a.Put(row)
}

func (a *applier) pruneAttributions() {
	var kept []*raftlogv1.Attribution
	for row := range a.Attributions("") {
		// Always retain the attribution of a server, because it is recorded shortly before the server becomes a member.
		if row.Kind == lasting.Server || lasting.InForce(&a.Snapshot, row, a.now.AsTime()) {
			kept = append(kept, row)
		} else {
			a.Delete(row)
		}
	}
	if surplus := len(kept) + pruneAttributionsEvery - maxAttributions; surplus > 0 {
		slices.SortStableFunc(kept, func(x, y *raftlogv1.Attribution) int { return x.Time.AsTime().Compare(y.Time.AsTime()) })
		for _, row := range kept[:surplus] {
			a.Delete(row)
		}
	}
}

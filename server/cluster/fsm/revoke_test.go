package fsm

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: A full table drops no revocation whose certificate may be valid, and still takes the revocation of a key.
func TestFullTableOfRevocations(t *testing.T) {
	revoke := func(id string) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_Revoke{Revoke: &raftlogv1.Revoke{Revocation: &raftlogv1.Revocation{Id: id}}}}
	}
	newFullCluster := func(at time.Time) *fixture {
		w := newCluster(t)
		tx := w.store.Begin()
		for i := range maxObjects {
			tx.Put(&raftlogv1.Revocation{Id: state.RevokedSerial(fmt.Sprint(i)), Time: timestamppb.New(at)})
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		w.store.Publish()
		return w
	}
	// The table is full of revoked serial numbers that are too recent to drop. Keys have a separate limit, so a key can still be
	// revoked.
	recent := newFullCluster(start.Add(-pki.MaxUserTTL))
	recent.mustRefuse(errs.Exhausted, revoke(state.RevokedSerial("ff")))
	recent.mustApply(revoke(state.RevokedKey("ff")))
	// These revocations are so old that their certificates have expired, so they are dropped to make room.
	newFullCluster(start.Add(-3 * pki.MaxUserTTL)).mustApply(revoke(state.RevokedSerial("ff")))
}

package reconcile

import (
	"context"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// compareListing commits the differences between a provider's list of instances and a state that was restored from a snapshot. restore
// is the ID of the latest restore when the list began; the list is ignored if another restore has happened since. A failed commit is
// only logged, because the next list is compared again.
func (c executor) compareListing(ctx context.Context, name string, l planner.Listing, restore int64) {
	record := planner.CompareListing(c.Store.Read(), name, l)
	if record == nil || record.GetRestore() != restore {
		return
	}
	if err := c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordListing{RecordListing: record}}); err != nil && ctx.Err() == nil {
		c.Logger.Warn("cannot compare the provider's machines with the restored state", "provider", name, "error", err)
	}
}

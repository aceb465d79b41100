package consensus_test

import (
	"context"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
)

// A write under the context of a leadership term must not be forwarded to the next leader. A write that is detached from that context
// may be.
func TestDeposedLeaderForwardsNoDecision(t *testing.T) {
	c := newCluster(t, 2)
	deposed := c.followers()[0]
	caller := &provisionrv1.Caller{Name: deposed.name, Kind: "server"}
	// Simulate a deposed leader: a member that knows the new leader, but whose own term context has not ended yet.
	term, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	err := consensus.DuringTerm(t.Context(), term, func(ctx context.Context) error {
		if _, err := deposed.node.Do(ctx, caller, "", scale("p0", 2)); err == nil {
			t.Error("the write with the term's context was committed, want an error")
		}
		_, err := deposed.node.Do(context.WithoutCancel(ctx), caller, "", scale("p0", 3))
		return err
	})
	if err != nil {
		t.Errorf("a write that outlives the term: %v", err)
	}
}

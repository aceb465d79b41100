package consensus

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A cluster of a release before the previous one takes only the commands that end its upgrade, and the refusal names the old server.
func TestOldClusterChangesOnlyItsServers(t *testing.T) {
	store := state.New()
	tx := store.Begin()
	tx.PutCluster(&provisionrv1.Cluster{Id: "c", FeatureLevel: version.Previous.Level - 1})
	tx.Put(&provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: "new"}, FeatureLevel: version.Previous.Level})
	tx.Put(&provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: "old"}, FeatureLevel: version.Previous.Level - 1})
	must(t, tx.Commit())
	store.Publish()
	n := &Node{config: Config{Store: store}}

	apply := &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{}}}
	refusal, ok := n.checkRequests([]*raftlogv1.Request{{Command: apply}}).(*errs.Error)
	if !ok || !strings.Contains(refusal.Hint, "start the new version on old,") {
		t.Errorf("an apply gives %v, want a refusal whose remedy names the server old", refusal)
	}
	remove := &raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "old"}}}
	must(t, n.checkRequests([]*raftlogv1.Request{{Command: remove}}))
}

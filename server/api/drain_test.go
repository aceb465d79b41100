package api

import (
	"regexp"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// newClusterWithFailedDrain returns a cluster with a draining machine, for which the workflow drain has failed.
func newClusterWithFailedDrain(t *testing.T) (*cluster, *provisionrv1.Machine) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	c.commit(c.objectWith("Workflow", "drain", "triggers: [{event: MachineDraining}], steps: [{name: s, wait: {for: 1s}}]"))
	id := c.addMachine("web", 1)
	m := proto.CloneOf(c.store.Read().Machine(id))
	m.Status.Phase = provisionrv1.Phase_PHASE_DRAINING
	tx := c.store.Begin()
	tx.Put(m)
	c.must(tx.Commit())
	c.endDrain("drain-1", state.LeavingKey(id, m.GetStatus().GetSince().AsTime()), runstate.Failed)
	return c, m
}

// endDrain stores a run of the workflow drain that has ended.
func (c *cluster) endDrain(name, key, outcome string) {
	tx := c.store.Begin()
	tx.Put(&provisionrv1.WorkflowRun{Metadata: &provisionrv1.Metadata{Name: name}, Workflow: "drain", Key: key, State: outcome, Ended: timestamppb.Now()})
	c.must(tx.Commit())
	c.store.Publish()
}

func TestFailedDrainCanBeRunAgainAsTheHintSays(t *testing.T) {
	c, m := newClusterWithFailedDrain(t)
	hint := c.store.Read().DrainHint(m)
	key := regexp.MustCompile(`workflow run drain --key ([-\w]+)`).FindStringSubmatch(hint)
	if key == nil {
		t.Fatalf("the hint %q names no command that tries again", hint)
	}
	c.endDrain("drain-2", key[1], runstate.Succeeded)
	if pending, _ := c.store.Read().PendingDrain(m); pending != "" {
		t.Errorf("the machine still waits for %s after the second run has succeeded", pending)
	}
}

// Safeguard: Deleting a workflow does not delete the machine that waits for it.
func TestWorkflowThatAMachineWaitsForIsNotDeleted(t *testing.T) {
	c, _ := newClusterWithFailedDrain(t)
	_, err := provisionrv1.NewWorkflowServiceClient(c.dialAs(admin)).DeleteWorkflow(t.Context(), &provisionrv1.DeleteWorkflowRequest{Name: "drain"})
	if !errs.Is(errs.FromRPC(err), errs.Conflict) || c.store.Read().Workflow("drain") == nil {
		t.Errorf("deleting the workflow gives %v, want a conflict", err)
	}
}

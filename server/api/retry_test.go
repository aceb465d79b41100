package api

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// Each ResumeRollout makes failing machines retry their configuration. The third machine has no failure, so it does not retry.
func TestResumeRetriesFailingMachines(t *testing.T) {
	c, machines := newClusterInRollout(t, false)
	rejected := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_UNIT, Cause: "typo"}
	c.setAgentStatus(machines[0], &provisionrv1.AgentStatus{Level: fsm.Level, Failure: rejected})
	c.setAgentStatus(machines[1], &provisionrv1.AgentStatus{Level: fsm.Level, Failure: rejected})
	c.setAgentStatus(machines[2], &provisionrv1.AgentStatus{Level: fsm.Level})
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Halted: new("typo")})
	for range 2 { // The first call ends the halt, and the second finds none.
		_, err := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).ResumeRollout(t.Context(), &provisionrv1.ResumeRolloutRequest{Pool: "zk"})
		c.must(err)
	}
	var got []uint32
	for _, id := range machines {
		got = append(got, c.store.Read().Machine(id).GetStatus().GetRetries())
	}
	if want := []uint32{2, 2, 0}; !slices.Equal(got, want) {
		t.Errorf("got %v retries, want %v", got, want)
	}
}

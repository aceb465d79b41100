package api

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Each ResumeRollout makes failing machines retry their configuration. Only the first machine qualifies: the second one's agent is too
// old to retry (feature level 6), and the third has no failure.
func TestResumeRetriesFailingMachines(t *testing.T) {
	c, machines := newClusterInRollout(t, false)
	rejected := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_UNIT, Cause: "typo"}
	c.setAgentStatus(machines[0], &provisionrv1.AgentStatus{Level: 7, Failure: rejected})
	c.setAgentStatus(machines[1], &provisionrv1.AgentStatus{Level: 6, Failure: rejected})
	c.setAgentStatus(machines[2], &provisionrv1.AgentStatus{Level: 7})
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Halted: new("typo")})
	for range 2 { // The first call ends the halt, and the second finds none.
		_, err := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).ResumeRollout(t.Context(), &provisionrv1.ResumeRolloutRequest{Pool: "zk"})
		c.must(err)
	}
	var got []uint32
	for _, id := range machines {
		got = append(got, c.store.Read().Machine(id).GetStatus().GetRetries())
	}
	if want := []uint32{2, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("got %v retries, want %v", got, want)
	}
}

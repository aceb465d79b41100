package api

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func TestResumeHasRejectedFilesTriedAgain(t *testing.T) {
	c, machines := rolling(t, false)
	rejected := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_UNIT, Cause: "typo"}
	c.says(machines[0], &provisionrv1.AgentStatus{Level: 7, Failure: rejected})
	c.says(machines[1], &provisionrv1.AgentStatus{Level: 6, Failure: rejected})
	c.says(machines[2], &provisionrv1.AgentStatus{Level: 7})
	c.steered(&raftlogv1.SteerRollout{Pool: "zk", Halted: new("typo")})
	for range 2 { // with a halt and without
		_, err := provisionrv1.NewRolloutServiceClient(c.as(operator)).ResumeRollout(t.Context(), &provisionrv1.ResumeRolloutRequest{Pool: "zk"})
		c.ok(err)
	}
	var got []uint32
	for _, id := range machines {
		got = append(got, c.store.Read().Machine(id).GetStatus().GetRetries())
	}
	if want := []uint32{2, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("got %v retries, want %v", got, want)
	}
}

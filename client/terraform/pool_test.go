package main

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// rollouts answers with one outcome.
type rollouts struct {
	provisionrv1.RolloutServiceClient
	state provisionrv1.OutcomeState
}

func (r rollouts) GetRollout(context.Context, *provisionrv1.GetRolloutRequest, ...grpc.CallOption) (*provisionrv1.RolloutStatus, error) {
	return &provisionrv1.RolloutStatus{Outcome: &provisionrv1.GenerationOutcome{State: r.state}}, nil
}

func TestAReadyPoolDoesNotProveAGenerationThatHasEnded(t *testing.T) {
	pool := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Generation: 3}, Status: &provisionrv1.PoolStatus{State: "ready"}}
	for state, want := range map[provisionrv1.OutcomeState]bool{
		provisionrv1.OutcomeState_OUTCOME_STATE_UNSPECIFIED: true,
		provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN:      true,
		provisionrv1.OutcomeState_OUTCOME_STATE_ROLLED_BACK: false,
		provisionrv1.OutcomeState_OUTCOME_STATE_SUPERSEDED:  false,
	} {
		if got, err := proven(t.Context(), rollouts{state: state}, pool, 2); got != want || (err == nil) != want {
			t.Errorf("%v: got %t, %v, want %t", state, got, err, want)
		}
	}
}

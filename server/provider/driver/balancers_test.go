package driver

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// fakeBalancer is a load balancer with at most one target. It does not set ShowsDraining, and records the last requested change.
type fakeBalancer struct {
	reported  provisionrv1.Membership_State
	requested provisionrv1.TargetChange
}

func (o *fakeBalancer) Targets(context.Context, *provisionrv1.LoadBalancer, []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error) {
	if o.reported == provisionrv1.Membership_STATE_OUT {
		return &provisionrv1.BalancerReport{}, nil
	}
	return &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{"m": {State: o.reported}}}, nil
}

func (o *fakeBalancer) ChangeTarget(
	_ context.Context, _ *provisionrv1.LoadBalancer, _ *provisionrv1.BalancerTarget, c provisionrv1.TargetChange,
) error {
	o.requested = c
	return nil
}

func TestBalanceTakesOneStep(t *testing.T) {
	state := func(name string) provisionrv1.Membership_State {
		return provisionrv1.Membership_State(provisionrv1.Membership_State_value["STATE_"+name])
	}
	for name, c := range map[string]struct {
		wanted              bool          // whether the machine should be in the group
		age                 time.Duration // time spent in the recorded state
		recorded, reported  string        // the stored state, and the state that the balancer reports
		wantState, wantCall string
	}{
		"joining is recorded before the target is added": {true, 0, "OUT", "OUT", "JOINING", "UNSPECIFIED"},
		"a removed target is put back":                   {true, 0, "HEALTHY", "OUT", "JOINING", "ADD"},
		"a new target gets time to become healthy":       {true, time.Minute, "JOINING", "UNHEALTHY", "JOINING", "UNSPECIFIED"},
		"a new target is unhealthy after the timeout":    {true, time.Hour, "JOINING", "UNHEALTHY", "UNHEALTHY", "UNSPECIFIED"},
		"a target that is not listed yet is drained":     {false, 0, "JOINING", "OUT", "DRAINING", "DRAIN"},
		"an unreported drain lasts until the timeout":    {false, time.Second, "DRAINING", "OUT", "DRAINING", "UNSPECIFIED"},
		"an unreported drain ends at the timeout":        {false, time.Minute, "DRAINING", "OUT", "OUT", "UNSPECIFIED"},
		"a stray target is removed":                      {false, 0, "OUT", "UNHEALTHY", "OUT", "REMOVE"},
		"a target that drains too long is removed":       {false, time.Minute, "DRAINING", "DRAINING", "OUT", "REMOVE"},
	} {
		api := &fakeBalancer{reported: state(c.reported)}
		record := &provisionrv1.Membership{State: state(c.recorded), Since: timestamppb.New(time.Now().Add(-c.age))}
		Balance(t.Context(), api, nil, []Member{{Target: &provisionrv1.BalancerTarget{MachineId: "m"}, Wanted: c.wanted, Membership: record}})
		if record.State != state(c.wantState) || api.requested.String() != "TARGET_CHANGE_"+c.wantCall {
			t.Errorf("%s: got %s after %s, want %s after %s", name, record.State, api.requested, c.wantState, c.wantCall)
		}
	}
}

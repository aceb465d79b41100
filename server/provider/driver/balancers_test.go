package driver

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// oneTarget is a group that shows no draining, and notes the change that it is asked for.
type oneTarget struct {
	seen  provisionrv1.Membership_State
	asked provisionrv1.TargetChange
}

func (o *oneTarget) Targets(context.Context, *provisionrv1.LoadBalancer, []*provisionrv1.BalancerTarget) (*provisionrv1.BalancerReport, error) {
	if o.seen == provisionrv1.Membership_STATE_OUT {
		return &provisionrv1.BalancerReport{}, nil
	}
	return &provisionrv1.BalancerReport{Targets: map[string]*provisionrv1.BalancerReport_Target{"m": {State: o.seen}}}, nil
}

func (o *oneTarget) ChangeTarget(_ context.Context, _ *provisionrv1.LoadBalancer, _ *provisionrv1.BalancerTarget, c provisionrv1.TargetChange) error {
	o.asked = c
	return nil
}

func TestBalanceTakesOneStep(t *testing.T) {
	state := func(name string) provisionrv1.Membership_State {
		return provisionrv1.Membership_State(provisionrv1.Membership_State_value["STATE_"+name])
	}
	for name, c := range map[string]struct {
		wanted              bool
		age                 time.Duration
		was, seen, is, call string
	}{
		"the intent comes first":           {true, 0, "OUT", "OUT", "JOINING", "UNSPECIFIED"},
		"a removed target is put back":     {true, 0, "HEALTHY", "OUT", "JOINING", "ADD"},
		"a new target gets time":           {true, time.Minute, "JOINING", "UNHEALTHY", "JOINING", "UNSPECIFIED"},
		"but not for ever":                 {true, time.Hour, "JOINING", "UNHEALTHY", "UNHEALTHY", "UNSPECIFIED"},
		"a target may not be listed yet":   {false, 0, "JOINING", "OUT", "DRAINING", "DRAIN"},
		"an unseen drain takes its time":   {false, time.Second, "DRAINING", "OUT", "DRAINING", "UNSPECIFIED"},
		"a stray target is removed":        {false, 0, "OUT", "UNHEALTHY", "OUT", "REMOVE"},
		"and then ends":                    {false, time.Minute, "DRAINING", "OUT", "OUT", "UNSPECIFIED"},
		"an endless drain ends in removal": {false, time.Minute, "DRAINING", "DRAINING", "OUT", "REMOVE"},
	} {
		api := &oneTarget{seen: state(c.seen)}
		record := &provisionrv1.Membership{State: state(c.was), Since: timestamppb.New(time.Now().Add(-c.age))}
		Balance(t.Context(), api, nil, []Member{{&provisionrv1.BalancerTarget{MachineId: "m"}, c.wanted, record}})
		if record.State != state(c.is) || api.asked.String() != "TARGET_CHANGE_"+c.call {
			t.Errorf("%s: got %s after %s, want %s after %s", name, record.State, api.asked, c.is, c.call)
		}
	}
}

package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// During its turn (when it may interrupt its services), a machine may finish joining a load balancer or leave it, but may not start
// joining.
func TestMachineInItsTurnJoinsNoBalancer(t *testing.T) {
	record := func(is provisionrv1.Membership_State) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_RecordMemberships{RecordMemberships: &raftlogv1.RecordMemberships{
			Id: "m-1", Memberships: []*provisionrv1.Membership{{Group: &provisionrv1.LoadBalancer{Name: "web"}, State: is}},
		}}}
	}
	w := newServingPool(t)
	w.mustApply(record(provisionrv1.Membership_STATE_JOINING))
	w.mustApply(w.beginTurn("m-1"))
	w.mustApply(record(provisionrv1.Membership_STATE_HEALTHY))
	w.mustApply(record(provisionrv1.Membership_STATE_OUT))
	w.mustRefuse(errs.Conflict, record(provisionrv1.Membership_STATE_JOINING))
}

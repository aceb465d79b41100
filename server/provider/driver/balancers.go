package driver

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// joinTimeout is how long a new target may fail its health check before it counts as unhealthy. EC2's default check takes 150 s.
const joinTimeout = 3 * time.Minute

// Member is a machine that should be, or has been, in a load balancer's group of backends.
type Member struct {
	Target *provisionrv1.BalancerTarget
	// Wanted is set if the machine should be in the group.
	Wanted bool
	// Membership is a copy of the machine's stored membership record, which [Balance] updates.
	*provisionrv1.Membership
	// Busy is set while the balancer is too busy to take the member's change. The caller passes it on to the next call of [Balance].
	Busy bool
}

// Balance reads the state of a group, and moves each member one step towards being in or out of the group, as Member.Wanted says. The
// caller must store the updated memberships before the next call.
//
// A machine is added to the group only after it is stored as joining. A machine that is stored as out therefore gets no requests, even
// if the leader has changed between calls. A failed API call changes no state, and targets other than the members are never touched.
func Balance(ctx context.Context, api provider.Balancer, group *provisionrv1.LoadBalancer, members []Member) {
	var targets []*provisionrv1.BalancerTarget
	for _, m := range members {
		targets = append(targets, m.Target)
	}
	report, readErr := api.Targets(ctx, group, targets)
	for i, m := range members {
		err := readErr
		switch {
		case provider.KindOf(readErr) == provider.NotFound:
			m.setState(provisionrv1.Membership_STATE_NO_GROUP)
			m.Detail, err = "", nil
		// The group could not be read. Keep the state, and record the error below.
		case readErr != nil:
		case m.Wanted:
			err = m.join(ctx, api, report)
		default:
			err = m.leave(ctx, api, report)
		}
		switch {
		case provider.KindOf(err) == provider.Held:
			members[i].Busy, err = true, m.tolerateBusy(err)
		case readErr == nil:
			members[i].Busy = false
		}
		m.Error = ""
		if err != nil {
			m.Error = err.Error()
		}
	}
}

// tolerateBusy records that the balancer is busy. It returns busyErr only once the balancer has been busy for longer than another
// machine's joining and draining could explain.
func (m Member) tolerateBusy(busyErr error) error {
	if !m.Busy && m.State != provisionrv1.Membership_STATE_DRAINING {
		m.Since = timestamppb.Now()
	}
	m.Detail = "waiting: " + busyErr.Error()
	if time.Since(m.Since.AsTime()) < joinTimeout+provider.DrainTimeout(m.Group) {
		return nil
	}
	return busyErr
}

func (m Member) setState(state provisionrv1.Membership_State) {
	if m.State != state {
		m.State, m.Since = state, timestamppb.Now()
	}
}

// join takes the next step for a machine that should be in the group: mark it as joining, add it, and then track its health.
func (m Member) join(ctx context.Context, api provider.Balancer, report *provisionrv1.BalancerReport) error {
	reported := report.GetTargets()[m.Target.GetMachineId()]
	m.Detail = reported.GetDetail()
	switch {
	// The machine is not stored as a member. Only mark it as joining; the next call adds it, after that state has been stored.
	case !provider.InGroup(m.Membership):
		m.setState(provisionrv1.Membership_STATE_JOINING)
	// The balancer does not list the machine, or is draining it.
	case reported == nil, reported.GetState() == provisionrv1.Membership_STATE_DRAINING:
		m.setState(provisionrv1.Membership_STATE_JOINING)
		return api.ChangeTarget(ctx, m.Group, m.Target, provisionrv1.TargetChange_TARGET_CHANGE_ADD)
	case reported.GetState() == provisionrv1.Membership_STATE_HEALTHY:
		m.setState(provisionrv1.Membership_STATE_HEALTHY)
	// The target is not healthy. Only a machine that is still joining gets joinTimeout to pass the health check.
	case m.State != provisionrv1.Membership_STATE_JOINING:
		m.setState(provisionrv1.Membership_STATE_UNHEALTHY)
	case time.Since(m.Since.AsTime()) >= joinTimeout:
		m.State = provisionrv1.Membership_STATE_UNHEALTHY // Since is kept, because the target has been unhealthy from the start.
	}
	return nil
}

// leave takes the next step for a machine that should not be in the group: drain it, and remove it if it is still listed after the
// drain timeout.
func (m Member) leave(ctx context.Context, api provider.Balancer, report *provisionrv1.BalancerReport) error {
	reported := report.GetTargets()[m.Target.GetMachineId()]
	m.Detail = reported.GetDetail()
	draining := m.State == provisionrv1.Membership_STATE_DRAINING
	timedOut := draining && time.Since(m.Since.AsTime()) >= provider.DrainTimeout(m.Group)
	shouldBeGone := timedOut || m.State == provisionrv1.Membership_STATE_OUT
	switch {
	case reported != nil && shouldBeGone:
		if err := api.ChangeTarget(ctx, m.Group, m.Target, provisionrv1.TargetChange_TARGET_CHANGE_REMOVE); err != nil {
			return err
		}
		m.setState(provisionrv1.Membership_STATE_OUT)
	// Begin draining if the stored state or the report shows the machine in the group. Repeat the request if the balancer still reports
	// a draining machine as healthy.
	case provider.InGroup(m.Membership), // A report may not show a new target yet.
		reported != nil && !draining, reported.GetState() == provisionrv1.Membership_STATE_HEALTHY:
		if err := api.ChangeTarget(ctx, m.Group, m.Target, provisionrv1.TargetChange_TARGET_CHANGE_DRAIN); err != nil {
			return err
		}
		m.setState(provisionrv1.Membership_STATE_DRAINING)
	// There is nothing left to wait for. Absence from the report ends a drain early only if this balancer lists draining targets
	// (ShowsDraining).
	case !draining, timedOut, reported == nil && report.GetShowsDraining():
		m.setState(provisionrv1.Membership_STATE_OUT)
	}
	return nil
}

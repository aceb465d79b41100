package driver

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// joinWithin is how long a new target may fail its health check before it counts as unhealthy. EC2's default check takes 150 s.
const joinWithin = 3 * time.Minute

// Member is a machine that belongs in a group of a load balancer, or has been in it.
type Member struct {
	Target *provisionrv1.BalancerTarget
	// Wanted is set if it belongs there now.
	Wanted bool
	// Membership is a copy of its record, which [Balance] brings up to date.
	*provisionrv1.Membership
}

// Balance reads a group, and takes each member one step towards where it belongs. The caller records the memberships before the next call.
//
// A machine is added only once it is recorded as joining. So one that is recorded as out gets no requests, whichever leader made the
// calls. A call that fails changes no state, and no other target is ever touched.
func Balance(ctx context.Context, api provider.Balancer, group *provisionrv1.LoadBalancer, members []Member) {
	var targets []*provisionrv1.BalancerTarget
	for _, m := range members {
		targets = append(targets, m.Target)
	}
	report, unread := api.Targets(ctx, group, targets)
	for _, m := range members {
		err, wasBusy := unread, strings.HasPrefix(m.Detail, busy)
		switch {
		case provider.KindOf(unread) == provider.NotFound:
			m.enter(provisionrv1.Membership_STATE_NO_GROUP)
			m.Detail, err = "", nil
		case unread != nil:
		case m.Wanted:
			err = m.join(ctx, api, report)
		default:
			err = m.leave(ctx, api, report)
		}
		if provider.KindOf(err) == provider.Held {
			err = m.tolerate(err, wasBusy)
		}
		m.Error = ""
		if err != nil {
			m.Error = err.Error()
		}
	}
}

// busy begins the detail of a member whose last call was answered with Held.
const busy = "waiting: "

// tolerate notes that the balancer is busy, and returns the error only if it stays so for longer than other changes explain.
func (m Member) tolerate(held error, wasBusy bool) error {
	if !wasBusy && m.State != provisionrv1.Membership_STATE_DRAINING {
		m.Since = timestamppb.Now()
	}
	m.Detail = busy + held.Error()
	if time.Since(m.Since.AsTime()) < joinWithin+provider.DrainTimeout(m.Group) {
		return nil
	}
	return held
}

func (m Member) enter(state provisionrv1.Membership_State) {
	if m.State != state {
		m.State, m.Since = state, timestamppb.Now()
	}
}

func (m Member) join(ctx context.Context, api provider.Balancer, report *provisionrv1.BalancerReport) error {
	seen := report.GetTargets()[m.Target.GetMachineId()]
	m.Detail = seen.GetDetail()
	switch {
	case !provider.InGroup(m.Membership):
		m.enter(provisionrv1.Membership_STATE_JOINING)
	case seen == nil, seen.GetState() == provisionrv1.Membership_STATE_DRAINING:
		m.enter(provisionrv1.Membership_STATE_JOINING)
		return api.ChangeTarget(ctx, m.Group, m.Target, provisionrv1.TargetChange_TARGET_CHANGE_ADD)
	case seen.GetState() == provisionrv1.Membership_STATE_HEALTHY:
		m.enter(provisionrv1.Membership_STATE_HEALTHY)
	case m.State != provisionrv1.Membership_STATE_JOINING:
		m.enter(provisionrv1.Membership_STATE_UNHEALTHY)
	case time.Since(m.Since.AsTime()) >= joinWithin:
		m.State = provisionrv1.Membership_STATE_UNHEALTHY // It has been since it joined.
	}
	return nil
}

func (m Member) leave(ctx context.Context, api provider.Balancer, report *provisionrv1.BalancerReport) error {
	seen := report.GetTargets()[m.Target.GetMachineId()]
	m.Detail = seen.GetDetail()
	draining := m.State == provisionrv1.Membership_STATE_DRAINING
	timedOut := draining && time.Since(m.Since.AsTime()) >= provider.DrainTimeout(m.Group)
	switch {
	case seen != nil && (timedOut || m.State == provisionrv1.Membership_STATE_OUT):
		if err := api.ChangeTarget(ctx, m.Group, m.Target, provisionrv1.TargetChange_TARGET_CHANGE_REMOVE); err != nil {
			return err
		}
		m.enter(provisionrv1.Membership_STATE_OUT)
	case provider.InGroup(m.Membership), // A report may not show a new target yet.
		seen != nil && !draining, seen.GetState() == provisionrv1.Membership_STATE_HEALTHY:
		if err := api.ChangeTarget(ctx, m.Group, m.Target, provisionrv1.TargetChange_TARGET_CHANGE_DRAIN); err != nil {
			return err
		}
		m.enter(provisionrv1.Membership_STATE_DRAINING)
	case !draining, timedOut, seen == nil && report.GetShowsDraining():
		m.enter(provisionrv1.Membership_STATE_OUT)
	}
	return nil
}

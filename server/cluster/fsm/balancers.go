package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// recordMemberships stores a machine's standing in its load balancers. It refuses the intent to join of a machine that has been withdrawn
// since, which may already have been allowed to stop its services.
func (a *applier) recordMemberships(c *raftlogv1.RecordMemberships) *errs.Error {
	m, err := a.machine(c.GetId())
	if err != nil {
		return err
	}
	slot, before, warned := m.GetSpec().GetSlot(), m.Status.LoadBalancers, poolview.BalancerWarnings(m)
	if poolview.Withdrawn(m) && slices.ContainsFunc(c.GetMemberships(), func(is *provisionrv1.Membership) bool {
		return provider.InGroup(is) && !provider.InGroup(earlier(before, is))
	}) {
		return errs.New(errs.Conflict, "machine %s does not join a load balancer now", slot)
	}
	m.Status.LoadBalancers = proto.CloneOf(c).GetMemberships()
	a.Put(m)
	for _, is := range m.Status.LoadBalancers {
		switch name := is.GetGroup().GetName(); is.GetState() {
		case earlier(before, is).GetState():
		case provisionrv1.Membership_STATE_HEALTHY:
			a.event("BalancerJoined", fmt.Sprintf("%s is healthy in load balancer %s", slot, name), false, "", m)
		case provisionrv1.Membership_STATE_DRAINING:
			a.event("BalancerLeft", fmt.Sprintf("%s drains from load balancer %s", slot, name), false, "", m)
		}
	}
	for _, w := range poolview.BalancerWarnings(m) {
		if !slices.ContainsFunc(warned, func(o *provisionrv1.Failure) bool { return o.GetSubject() == w.GetSubject() }) {
			a.event("BalancerFailed", findings.Headline(slot, w), true, "", m)
		}
	}
	return nil
}

// earlier returns the record of the same group among others, or nil.
func earlier(records []*provisionrv1.Membership, of *provisionrv1.Membership) *provisionrv1.Membership {
	for _, r := range records {
		if spec.GroupName(r.GetGroup()) == spec.GroupName(of.GetGroup()) {
			return r
		}
	}
	return nil
}

// stageTurn takes a turn to another stage. Its time begins anew, so that draining does not count towards its deadline.
func (a *applier) stageTurn(c *raftlogv1.StageTurn) *errs.Error {
	m, err := a.idleTurn(c.GetId(), c.GetSince())
	if err != nil {
		return err
	}
	turn := m.Status.Turn
	if turn.Stage = c.GetStage(); turn.Stage != provisionrv1.Turn_STAGE_RETURNING {
		allowed := turn.GetDeadline().AsTime().Sub(turn.GetSince().AsTime())
		turn.Since, turn.Deadline = a.now, timestamppb.New(a.now.AsTime().Add(allowed))
	}
	a.Put(m)
	return nil
}

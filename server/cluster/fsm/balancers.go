package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// recordMemberships stores a machine's state in each of its load balancer groups. It refuses to record that the machine joins a group
// if the machine has meanwhile been withdrawn from service, because it may already have been allowed to stop its services.
func (a *applier) recordMemberships(c *raftlogv1.RecordMemberships) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot := m.GetSpec().GetSlot()
	before := m.Status.LoadBalancers
	warned := poolview.BalancerWarnings(m)
	joins := func(record *provisionrv1.Membership) bool {
		return provider.InGroup(record) && !provider.InGroup(recordOfSameGroup(before, record))
	}
	if poolview.Withdrawn(m) && slices.ContainsFunc(c.GetMemberships(), joins) {
		if !poolview.MayHaveRejoined(&a.Snapshot, m) {
			return errs.New(errs.Conflict, "machine %s does not join a load balancer now", slot)
		}
		// The machine was withdrawn in a restored snapshot, and has returned since. It must leave again before it is interrupted or deleted.
		if !poolview.WithdrawnApartFromTurn(m) {
			m.Status.Turn.Stage = provisionrv1.Turn_STAGE_RETURNING
			a.dnsChanged = a.dnsChanged || m.Status.Turn.GetHandsOver()
		}
	}
	m.Status.LoadBalancers = proto.CloneOf(c).GetMemberships()
	a.Put(m)
	for _, record := range m.Status.LoadBalancers {
		switch name := record.GetGroup().GetName(); record.GetState() {
		// The state is unchanged, so there is no event.
		case recordOfSameGroup(before, record).GetState():
		case provisionrv1.Membership_STATE_HEALTHY:
			a.record(event.BalancerJoined.New(m, fmt.Sprintf("%s is healthy in load balancer %s", slot, name)))
		case provisionrv1.Membership_STATE_DRAINING:
			a.record(event.BalancerLeft.New(m, fmt.Sprintf("%s drains from load balancer %s", slot, name)))
		}
	}
	for _, w := range poolview.BalancerWarnings(m) {
		if !slices.ContainsFunc(warned, func(o *provisionrv1.Failure) bool { return o.GetSubject() == w.GetSubject() }) {
			a.record(event.BalancerFailed.New(m, findings.Headline(slot, w)))
		}
	}
	return nil
}

// recordOfSameGroup returns the element of records that is for the same group as target, or nil.
func recordOfSameGroup(records []*provisionrv1.Membership, target *provisionrv1.Membership) *provisionrv1.Membership {
	for _, r := range records {
		if spec.GroupName(r.GetGroup()) == spec.GroupName(target.GetGroup()) {
			return r
		}
	}
	return nil
}

// stageTurn moves a machine's turn (its permission to interrupt its services) to another stage. Except when the machine returns to its
// load balancers, the turn's clock restarts, so that the time spent draining does not count towards its deadline.
func (a *applier) stageTurn(c *raftlogv1.StageTurn) *errs.Error {
	m, err := a.machineWithIdleTurn(c.GetId(), c.GetSince())
	if err != nil {
		return err
	}
	turn := m.Status.Turn
	turn.Stage = c.GetStage()
	a.dnsChanged = a.dnsChanged || turn.GetHandsOver()
	if turn.Stage != provisionrv1.Turn_STAGE_RETURNING {
		allowed := turn.GetDeadline().AsTime().Sub(turn.GetSince().AsTime())
		turn.Since, turn.Deadline = a.now, timestamppb.New(a.now.AsTime().Add(allowed))
	}
	a.Put(m)
	return nil
}

package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/replay"
)

const byPlan, byCommand = provisionrv1.Permission_PERMISSION_PLAN, provisionrv1.Permission_PERMISSION_COMMAND

// consentsFor returns the consents to store with a pool's new generation. A consent is a stored approval of a destructive step:
// removing a slot (a stable identity such as web-3), replacing its machine, or leaving its disk behind. Without a consent, the step
// waits for an operator. present is the stored pool, and pool is the new version.
//
// If the user approved a plan, it listed all upcoming destructive steps, so its consents replace the earlier ones. Without a plan, the
// earlier consents remain, and those that the command implies are added. Scaling from 3 to 2, for example, approves removing one slot.
func (a *applier) consentsFor(present, pool *provisionrv1.Pool) *provisionrv1.Consents {
	if a.Replays(replay.DeletionsNeedNoPermission) {
		return nil
	}
	command := a.request.GetCommand()
	if planned, ok := command.GetConsents()[pool.GetMetadata().GetName()]; ok {
		consents := proto.CloneOf(planned)
		for _, c := range consents.GetGiven() {
			c.Generation = pool.GetMetadata().GetGeneration()
		}
		shrinks := slices.ContainsFunc(consents.GetGiven(), func(c *provisionrv1.Consent) bool { return c.Kind == loss.Remove })
		if shrinks && len(command.GetPremises()) == 0 {
			// The command has no premises, the preconditions that make it fail if the plan is outdated. If a machine has failed since
			// the plan was shown, a different slot may be chosen for removal, so approve the current choice too.
			if pool.GetSpec().GetSize() < present.GetSpec().GetSize() {
				allowReplacingSpared(consents, pool)
			}
			allowShrink(consents, byPlan, present, pool)
		}
		return consents
	}
	consents := a.remainingConsents(present)
	switch {
	case command.GetAutoscale() != nil:
		allowShrink(consents, provisionrv1.Permission_PERMISSION_SCALING, present, pool)
	case command.GetExpirePool() != nil:
		allowShrink(consents, provisionrv1.Permission_PERMISSION_LIFETIME, present, pool)
	case command.GetScalePool() != nil, command.GetRemoveMachine() != nil:
		allowShrink(consents, byCommand, present, pool)
	case command.GetApplyObjects().GetUndo() != nil:
		a.allowInEverySlot(consents, provisionrv1.Permission_PERMISSION_UNDO, pool, loss.Replace, loss.LeaveDisk)
	}
	return consents
}

// remainingConsents returns a copy of a pool's consents. It drops the consents to remove slots that are already gone or are wanted
// again.
func (a *applier) remainingConsents(pool *provisionrv1.Pool) *provisionrv1.Consents {
	stored := a.CurrentRevision(pool).GetConsents()
	consents := cmp.Or(proto.CloneOf(stored), &provisionrv1.Consents{})
	if stored == nil && a.Replays(replay.MissingConsentsPermitAll) {
		a.allowInEverySlot(consents, byPlan, pool, loss.Remove, loss.Replace, loss.LeaveDisk)
	}
	consents.Given = slices.DeleteFunc(consents.Given, func(c *provisionrv1.Consent) bool {
		if c.Kind == loss.Remove {
			c.Slots = slices.DeleteFunc(c.Slots, func(n uint32) bool {
				return state.Stays(pool, n) || a.Slot(state.SlotNamed(pool.GetMetadata().GetName(), n)) == nil
			})
		}
		return len(c.Slots) == 0
	})
	return consents
}

func (a *applier) allowInEverySlot(to *provisionrv1.Consents, permission provisionrv1.Permission, pool *provisionrv1.Pool, kinds ...loss.Kind) {
	for _, kind := range kinds {
		for slot := range a.SlotsOf(pool.GetMetadata().GetName()) {
			loss.Allow(to, kind, permission, pool.GetMetadata().GetGeneration(), slot.GetIndex())
		}
	}
}

// allowShrink allows the removal of the slots that a pool has, and its new generation lacks.
func allowShrink(to *provisionrv1.Consents, permission provisionrv1.Permission, present, pool *provisionrv1.Pool) {
	for number := range state.FinalNumbers(present) {
		if !state.Stays(pool, number) {
			loss.Allow(to, loss.Remove, permission, pool.GetMetadata().GetGeneration(), number)
		}
	}
}

// allowReplacingSpared allows replacing the machines that a plan would have removed, but whose slots stay after all. The plan has
// approved their deletion, and so did not list that they must be replaced otherwise, for example in a move.
func allowReplacingSpared(planned *provisionrv1.Consents, pool *provisionrv1.Pool) {
	for _, c := range planned.GetGiven() {
		if c.GetKind() != loss.Remove {
			continue
		}
		for _, number := range c.GetSlots() {
			if state.Stays(pool, number) {
				loss.Allow(planned, loss.Replace, byPlan, pool.GetMetadata().GetGeneration(), number)
			}
		}
	}
}

// approveRemoval records an operator's consent to removing a slot whose removal was waiting for approval.
func (a *applier) approveRemoval(pool *provisionrv1.Pool, number uint32) {
	r := state.ShallowCopy(a.CurrentRevision(pool))
	r.Consents = a.remainingConsents(pool)
	loss.Allow(r.Consents, loss.Remove, byCommand, r.GetGeneration(), number)
	a.Put(r)
}

package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// holdsExclusives reports whether a replacement needs the holder's kept disks or reserved address. Only one machine can have those, so the slot gets
// no heir: its next machine is launched once the holder is gone.
func holdsExclusives(pool *provisionrv1.Pool, holder *provisionrv1.Machine) bool {
	if address := state.PublicAddress(pool.GetSpec().GetPlacement(), holder.GetSpec().GetIndex()); address != "" &&
		address == state.PublicAddress(holder.GetSpec().GetPlacement(), holder.GetSpec().GetIndex()) {
		return true
	}
	return len(state.KeptDisks(pool.GetSpec().GetHardware())) > 0 && len(state.KeptDisks(holder.GetSpec().GetHardware())) > 0
}

// diskObstacle returns why a machine cannot have the slot's disks yet, or "".
func (p *planner) diskObstacle(m *provisionrv1.Machine) string {
	if len(state.KeptDisks(m.GetSpec().GetHardware())) == 0 {
		return ""
	}
	if p.Snapshot.FeatureLevel() < state.LevelDisks {
		return "disks are kept once all servers are upgraded"
	}
	if other := p.Snapshot.DiskHolder(m); other != nil {
		return fmt.Sprintf("the disks of %s are with machine %s, which is %s", m.GetSpec().GetSlot(), other.GetMetadata().GetName(),
			state.PhaseName(other.GetStatus().GetPhase()))
	}
	return ""
}

// showWaiting shows in a pending machine's status why it is not launched.
func (p *planner) showWaiting(m *provisionrv1.Machine, why string) {
	if set := blocked(m, why, p.now, p.storesFailures); set != nil && m.GetStatus().GetPhase() == pending {
		p.add(Action{Op: Move, Machine: m.GetMetadata().GetName(), Phase: set})
	}
}

// showObstacle shows in a pending machine's status why an action that its launch depends on fails.
func (p *planner) showObstacle(m *provisionrv1.Machine, what string, a Action) {
	if why := p.Blocked[a.Key()]; why != "" {
		p.showWaiting(m, what+": "+why)
	}
}

// inDiskZone narrows an offer to the zone of the machine's kept disks.
func inDiskZone(ctx context.Context, p provider.Provider, m *provisionrv1.Machine, offer *provisionrv1.Offer) (*provisionrv1.Offer, error) {
	kept := state.KeptDisks(m.GetSpec().GetHardware())
	if len(kept) == 0 {
		return offer, nil
	}
	disks, err := provider.KeptDisks(ctx, p, m.GetSpec().GetSlot())
	if err != nil {
		return nil, err
	}
	within := &provisionrv1.Offer{Choices: offer.GetChoices()}
	for _, d := range disks {
		if d.GetZone() == "" || !slices.Contains(kept, d.GetNumber()) {
			continue
		}
		var zones []string
		var there []*provisionrv1.Choice
		for _, c := range within.GetChoices() {
			if c.GetZone() == "" || c.GetZone() == d.GetZone() {
				there = append(there, c)
			} else if !slices.Contains(zones, c.GetZone()) {
				zones = append(zones, c.GetZone())
			}
		}
		if len(there) == 0 {
			return nil, provider.Errorf(provider.NoCapacity, "disk %d of %s (%s) is in zone %s, and machines are offered in %s: add the disk's zone to the pool's placement",
				d.GetNumber(), m.GetSpec().GetSlot(), d.GetId(), d.GetZone(), strings.Join(zones, ", "))
		}
		within.Choices = there
	}
	return within, nil
}

package reconcile

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/keptdisk"
	"github.com/provisionr/provisionr/server/state/replace"
)

// resolveTimeout bounds the wait for an offer.
const resolveTimeout = time.Minute

// begin prepares a machine's next launch attempt, without changing anything at the provider. It gets the provider's offer, a list of
// choices (instance type and zone) that meet the machine's requirements. It takes the first choice that can attach the machine's kept
// disks, which outlive machines, and is not known to be sold out. It then commits the launch request, which [executor.launch] later
// sends.
func (c executor) begin(ctx context.Context, a planner.Action) result {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	p, err := c.provider(ctx, a.Provider)
	if err != nil {
		return result{err: err}
	}
	s := c.Store.Read()
	m := s.Machine(a.Machine)
	pool := s.Pool(m.GetSpec().GetPool())
	// The plan is outdated: the pool is gone, another attempt has begun, or an earlier attempt's instance has contacted the servers.
	if pool == nil || m.GetStatus().GetAttempt()+1 != a.Attempt || planner.HasContacted(m) {
		return result{err: errMachineChanged}
	}
	c.Hook("begin.before")
	if err := c.checkNoNewerDisks(ctx, s, m); err != nil {
		c.recordWaitReason(context.WithoutCancel(ctx), m, state.Sentence(err))
		return result{err: err}
	}
	offer, err := c.pinnedOffer(ctx, p, s, pool, m)
	var disks []*provisionrv1.KeptDisk
	if err == nil && len(state.KeptDisks(m.GetSpec().GetHardware())) > 0 {
		disks, err = provider.KeptDisks(ctx, p, m.GetSpec().GetSlot())
	}
	var bakedFrom string
	if err == nil {
		offer, bakedFrom = c.bakedOffer(ctx, p, m, offer)
		offer, err = forKeptDisks(m, replace.By(s, m).Set, disks, offer)
	}
	var choice *provisionrv1.Choice
	if err == nil {
		choices := offer.GetChoices()
		// To spread the pool over zones, the machine's number determines which zone is tried first.
		if state.Spreads(m.GetSpec().GetPlacement()) {
			choices = state.RotateZones(choices, state.NumberAtProvider(s.PoolOf(m), m.GetSpec().GetIndex()))
		}
		choice, err = c.market.chooseFor(a, choices)
	}
	// The machine was only meant to replace a running on-demand machine with spot capacity, so it need not wait for capacity.
	if a.SpotOnly && soldOut(err) {
		return c.giveUpReturn(ctx, m, err)
	}
	if err != nil {
		return c.beginFailed(ctx, m, err)
	}
	seed, err := c.Seed(s, s.Network(m.GetSpec().GetNetwork()))
	if err != nil {
		return result{err: err}
	}
	// Do not launch a machine that could not reach any server. A provider whose machines run on a server's own host (HostBound) is
	// exempt.
	if unreachableErr := state.CheckServersReachable(m.GetSpec().GetNetwork(), seed); unreachableErr != nil && !c.capabilities.HostBound {
		c.recordWaitReason(context.WithoutCancel(ctx), m, state.Sentence(unreachableErr))
		return result{err: unreachableErr}
	}
	request, err := launchRequest(s, m, seed, choice)
	if err != nil {
		return result{err: err}
	}
	request.BakedFrom = bakedFrom
	c.setDiskSizes(ctx, s, request, disks)
	c.Hook("begin.resolved")
	err = c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_BeginLaunch{BeginLaunch: &raftlogv1.BeginLaunch{
		Launch: request, Deadline: timestamppb.New(a.Deadline),
	}}})
	if err == nil {
		c.Hook("begin.committed")
	}
	return result{err: err}
}

// checkNoNewerDisks returns an error if a machine would start on kept disks that its slot may have left after the snapshot from which the
// cluster was restored.
func (c executor) checkNoNewerDisks(ctx context.Context, s *state.Snapshot, m *provisionrv1.Machine) *errs.Error {
	slot := m.GetSpec().GetSlot()
	if len(state.KeptDisks(m.GetSpec().GetHardware())) == 0 || s.Slot(slot).GetHolder() != m.GetMetadata().GetName() {
		return nil
	}
	newer, err := keptdisk.Newer(s, slot, func(name string) ([]*provisionrv1.KeptDisk, error) {
		p, err := c.provider(ctx, name)
		if err != nil {
			return nil, err
		}
		return provider.KeptDisks(ctx, p, slot)
	})
	switch old := cmp.Or(s.DiskHome(slot).GetProvider(), m.GetSpec().GetProvider()); {
	case err != nil:
		return errs.New(errs.Unavailable, "cannot tell whether %s has moved since the restored snapshot: %w", slot, err)
	case newer != nil:
		return errs.New(errs.Conflict, "%s has kept disks at provider %s that are newer than the restored snapshot", slot, newer.GetProvider()).
			WithHint("if it had moved there, `provisionr delete disk %s/%s --abandon` goes on with them; if not, delete them", old, slot)
	}
	return nil
}

// wishOf returns the Wish, the requirements that a provider resolves to an offer, for machine m. Count is left unset.
func wishOf(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.Wish {
	spec := m.GetSpec()
	return &provisionrv1.Wish{
		ClusterId: s.Cluster().GetId(), Pool: spec.GetPool(), Os: spec.GetOs(), Hardware: spec.GetHardware(), Image: spec.GetImage(),
		Placement: spec.GetPlacement(), Spot: spec.GetSpot(), Network: s.Network(spec.GetNetwork()),
	}
}

// soldOut reports whether a provider has definitely refused for lack of capacity or quota.
func soldOut(err error) bool {
	kind := provider.KindOf(err)
	return kind == provider.NoCapacity || kind == provider.QuotaExceeded
}

// resolve requests an offer for all machines of the wish's pool that are still to be launched at the provider. They are counted only
// here, because most launches use a cached offer. A pool with fallback providers requests one machine, so that it can use the rest of a
// quota.
func resolve(ctx context.Context, p provider.Provider, s *state.Snapshot, name string, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	wish = proto.CloneOf(wish)
	for m := range s.MachinesIn(wish.GetPool(), state.Place{Provider: name, Network: wish.GetNetwork().GetMetadata().GetName()}) {
		if phase := m.GetStatus().GetPhase(); phase == provisionrv1.Phase_PHASE_PENDING || phase == provisionrv1.Phase_PHASE_LAUNCHING {
			wish.Count++
		}
	}
	if state.FallsBack(s.Pool(wish.GetPool())) {
		wish.Count = 1
	}
	return p.Resolve(ctx, wish)
}

// beginFailed fails the machine if its requirements can never be met. Otherwise the machine waits and shows the reason.
func (c executor) beginFailed(ctx context.Context, m *provisionrv1.Machine, err error) result {
	ctx = context.WithoutCancel(ctx)
	switch provider.KindOf(err) {
	case provider.Invalid:
		set := planner.FailedPhase(m, "the provider cannot supply it: "+err.Error(), time.Now())
		return result{err: c.propose(ctx, phaseCommand(set))}
	case provider.NoCapacity, provider.QuotaExceeded, provider.Unauthorized:
		c.recordWaitReason(ctx, m, describeError(err))
		return result{err: err, event: launchDelayed(m, describeError(err))}
	}
	return result{err: err}
}

func launchDelayed(m *provisionrv1.Machine, why string) *provisionrv1.Event {
	return event.LaunchDelayed.New(m, why)
}

func kindName(err error) string { return strings.ReplaceAll(string(provider.KindOf(err)), "_", " ") }

func describeError(err error) string { return kindName(err) + ": " + err.Error() }

// recordWaitReason shows in the machine's status why it is waiting. This is best effort.
func (c executor) recordWaitReason(ctx context.Context, m *provisionrv1.Machine, what string) {
	current := c.Store.Read().Machine(m.GetMetadata().GetName())
	if current.GetStatus().GetPhase() != m.GetStatus().GetPhase() || current.GetStatus().GetAttempt() != m.GetStatus().GetAttempt() {
		return
	}
	set := planner.BlockedPhase(current, what, time.Now())
	if set == nil {
		return
	}
	if err := c.propose(ctx, phaseCommand(set)); err != nil {
		c.Logger.Debug("cannot record why a machine waits", "machine", m.GetMetadata().GetName(), "error", err)
	}
}

// forKeptDisks narrows an offer to the choices that can attach the machine's kept disks: those in their zone, and of a suitable type.
func forKeptDisks(m *provisionrv1.Machine, set uint32, disks []*provisionrv1.KeptDisk, offer *provisionrv1.Offer) (*provisionrv1.Offer, error) {
	kept, slot := state.KeptDisks(m.GetSpec().GetHardware()), m.GetSpec().GetSlot()
	if len(kept) == 0 {
		return offer, nil
	}
	choices, seen := offer.GetChoices(), map[uint32]bool{}
	for _, d := range disks {
		// The machine will not attach this disk: it belongs to another of the slot's disk sets, or the spec does not keep its number.
		if d.GetSet() != set || !slices.Contains(kept, d.GetNumber()) {
			continue
		}
		if seen[d.GetNumber()] {
			continue // The launch rejects duplicate disk numbers with a helpful error.
		}
		seen[d.GetNumber()] = true
		near := inZoneOf(d, choices)
		if len(near) == 0 {
			return nil, provider.Errorf(provider.NoCapacity, "disk %d of %s (%s) is in zone %s, and machines are offered in %s: add the disk's zone to the pool's placement",
				d.GetNumber(), slot, d.GetId(), d.GetZone(), valuesOf(choices, (*provisionrv1.Choice).GetZone))
		}
		choices = slices.DeleteFunc(slices.Clone(near), func(c *provisionrv1.Choice) bool {
			return slices.ContainsFunc(offer.GetMisfits(), func(x *provisionrv1.Misfit) bool {
				return x.GetType() == c.GetType() && x.GetDiskType() == d.GetType()
			})
		})
		if len(choices) == 0 {
			return nil, provider.Errorf(provider.NoCapacity, "disk %d of %s (%s) has the type %s, which machines of type %s cannot attach: "+
				"add a type that can to hardware.types", d.GetNumber(), slot, d.GetId(), d.GetType(), valuesOf(near, (*provisionrv1.Choice).GetType))
		}
	}
	// Prefer the zone of the slot's unused disks too: the pool may attach them again later, and a machine cannot have disks in two
	// zones.
	for _, d := range disks {
		if near := inZoneOf(d, choices); d.GetSet() == set && d.GetNumber() > 0 && len(near) > 0 {
			choices = near
		}
	}
	return &provisionrv1.Offer{Choices: choices}, nil
}

func inZoneOf(d *provisionrv1.KeptDisk, choices []*provisionrv1.Choice) []*provisionrv1.Choice {
	return slices.DeleteFunc(slices.Clone(choices), func(c *provisionrv1.Choice) bool {
		return d.GetZone() != "" && c.GetZone() != "" && c.GetZone() != d.GetZone()
	})
}

// valuesOf joins the different values that choices have.
func valuesOf(choices []*provisionrv1.Choice, value func(*provisionrv1.Choice) string) string {
	var all []string
	for _, c := range choices {
		if !slices.Contains(all, value(c)) {
			all = append(all, value(c))
		}
	}
	return strings.Join(all, ", ")
}

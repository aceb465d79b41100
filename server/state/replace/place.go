package replace

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// nextSpec returns the machine that the pool wants in the slot.
func (d *decision) nextSpec() *provisionrv1.MachineSpec {
	provider := d.nextProvider()
	pool := state.At(d.Pool, provider)
	return &provisionrv1.MachineSpec{
		Pool: pool.GetMetadata().GetName(), Slot: d.name, Index: d.Index, Provider: provider,
		Network: d.s.NetworkOf(pool).GetMetadata().GetName(), Zone: d.s.ZoneName(pool), Fqdn: d.row.GetFqdn(),
		PoolGeneration: pool.GetMetadata().GetGeneration(), Os: pool.GetSpec().GetOs(), Hardware: pool.GetSpec().GetHardware(),
		Image: pool.GetSpec().GetImage(), Placement: pool.GetSpec().GetPlacement(), Spot: pool.GetSpec().GetSpot(),
	}
}

// nextProvider returns one that the pool names. With a fallback, that of the holder comes before the first, because a replacement
// elsewhere is a move.
func (d *decision) nextProvider() string {
	if isForeseen(d.Old) {
		return state.Destination(d.Pool, d.Old) // The slot's records are still those of the machine before it.
	}
	if state.FallsBack(d.Pool) {
		holder := d.s.Machine(d.row.GetHolder()).GetSpec()
		for _, provider := range []string{TiedTo(d.s, d.Pool, d.name), d.row.GetFallback(), holder.GetProvider(), d.begunAt()} {
			if state.Names(d.Pool, provider) {
				return provider
			}
		}
	}
	return state.ProviderFor(d.Pool, d.Index)
}

// begunAt returns the provider of the slot's last machine that came up, if it had kept disks and was never ready. Its services may have
// written to them, although nothing ties the slot there yet.
func (d *decision) begunAt() string {
	cameUp := func(m *provisionrv1.Machine) bool { return m.GetStatus().GetAgent() != nil }
	last := latest(d.s.MachinesAt(d.Pool.GetMetadata().GetName(), d.Index), cameUp)
	if state.Served(last) || d.s.FeatureLevel() < state.LevelMounts {
		return ""
	}
	return state.DisksOf(last).GetProvider()
}

// latest returns the youngest of the machines that match, or nil.
func latest(machines iter.Seq[*provisionrv1.Machine], matches func(*provisionrv1.Machine) bool) (last *provisionrv1.Machine) {
	for m := range machines {
		if matches(m) && (last == nil || m.GetMetadata().GetCreated().AsTime().After(last.GetMetadata().GetCreated().AsTime())) {
			last = m
		}
	}
	return last
}

// TiedTo returns the provider at which a slot's kept disks hold it, or "" if it has none at one that the pool names.
func TiedTo(s *state.Snapshot, pool *provisionrv1.Pool, slot string) string {
	if at := s.Slot(slot).GetDisksWith().GetProvider(); state.Names(pool, at) {
		return at
	}
	if home := s.DiskHome(slot); !home.GetReleased() && state.Names(pool, home.GetProvider()) {
		return home.GetProvider()
	}
	return ""
}

// via returns the last machine that had the slot's data, if one like it must come first: To would start with empty disks.
func (d *decision) via() *provisionrv1.MachineSpec {
	last := d.row.GetDisksWith()
	switch {
	case state.Served(d.Old):
		last = d.Old.GetSpec()
	case d.row == nil:
		last = LastMachine(d.s, d.Pool, d.name)
	}
	if !Copies(d.s, last, d.To) || d.s.Provider(last.GetProvider()) == nil {
		return nil
	}
	if last.GetNetwork() != "" && d.s.Network(last.GetNetwork()) == nil {
		return nil
	}
	return last
}

// LastMachine returns the machine with which a slot that was scaled away left its data, or nil. That of a deleted pool does not count:
// nobody has asked for a machine like it.
func LastMachine(s *state.Snapshot, pool *provisionrv1.Pool, slot string) *provisionrv1.MachineSpec {
	home := s.DiskHome(slot)
	if home.GetMachine() == nil || home.GetReleased() || home.GetPoolUid() != pool.GetMetadata().GetUid() {
		return nil
	}
	last := proto.CloneOf(home.GetMachine())
	last.Zone = s.ZoneName(pool)
	last.Fqdn = slot + "." + s.Zone(last.Zone).GetSpec().GetDomain()
	return last
}

// NeedsNewest reports whether an empty slot must get its pool's newest generation ahead of the waves, whatever brakes them. With the
// settled one it would start without data that the pool keeps, or put its data where the newest cannot follow.
func NeedsNewest(s *state.Snapshot, newest, settled *provisionrv1.Pool, index uint32) bool {
	if !keepsAny(newest.GetSpec().GetHardware()) {
		return false
	}
	direct, first := Decide(s, Slot{Pool: newest, Index: index}), Decide(s, Slot{Pool: settled, Index: index})
	then := Decide(s, Slot{Pool: newest, Index: index, Old: foreseen(first.To, first.Set, first.To.GetPoolGeneration())})
	return len(direct.With(LeftBehind)) < len(first.With(LeftBehind)) || direct.Block == nil && then.Block.Ambiguous()
}

// Interim returns the [Successor] that a slot may get before the waves bring it the pool's newest generation, or nil.
func Interim(s *state.Snapshot, pool *provisionrv1.Pool, index uint32) *provisionrv1.Machine {
	slot := state.SlotNamed(pool.GetMetadata().GetName(), index)
	holder := s.Machine(s.Slot(slot).GetHolder())
	starts := holder.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_CONVERGING && !state.Served(holder)
	if starts && state.DisksOf(holder) == nil && s.DiskHome(slot) != nil {
		return foreseen(holder.GetSpec(), 0, holder.GetSpec().GetPoolGeneration()) // Its services may have outdated the kept disks.
	}
	braked := s.Paused(pool) || pool.GetSpec().GetRollout().GetPause() || pool.GetRollout().GetHalted() != ""
	if state.Wanted(pool, nil) == pool.GetMetadata().GetGeneration() || !braked && !s.HasMachines(pool.GetMetadata().GetName()) {
		return nil
	}
	if holder == nil && NeedsNewest(s, pool, s.PoolAt(pool, state.Wanted(pool, nil)), index) {
		return nil
	}
	next := Successor(s, pool, index)
	if made := holder.GetSpec(); next == nil && keepsAny(made.GetHardware()) && holder.GetStatus().GetLaunch() == nil {
		return foreseen(made, By(s, holder).Set, state.Wanted(pool, holder)) // It has no disks yet, but does not wait for the waves.
	}
	return next
}

// SetBack returns, as if it served already, the machine that a slot gets if it loses its own before the pool's rollout has ended. That
// machine is made from the settled generation, even if the slot had got further. It returns nil if no rollout is under way.
func SetBack(s *state.Snapshot, pool *provisionrv1.Pool, index uint32) *provisionrv1.Machine {
	settled := state.Wanted(pool, nil)
	if settled == pool.GetMetadata().GetGeneration() {
		return nil
	}
	r := Decide(s, Slot{Pool: s.PoolAt(pool, settled), Index: index})
	return foreseen(r.To, r.Set, settled)
}

// Successor returns, as if it served already, the machine that a slot is about to get with the generation that it has now, or nil.
func Successor(s *state.Snapshot, pool *provisionrv1.Pool, index uint32) *provisionrv1.Machine {
	holder := s.Machine(s.Slot(state.SlotNamed(pool.GetMetadata().GetName(), index)).GetHolder())
	generation := state.Wanted(pool, holder)
	r := Decide(s, Slot{Pool: s.PoolAt(pool, generation), Index: index, Old: holder})
	stays := holder != nil && holder.GetStatus().GetPhase() < provisionrv1.Phase_PHASE_DRAINING && r.Differs == ""
	// After keep was removed, a repair alone gives the slot a machine on which a new size is no change in place.
	newest := &provisionrv1.MachineSpec{Hardware: pool.GetSpec().GetHardware()}
	resized := func(d Disk) bool { return state.SizeOf(r.To, d.Number) != state.SizeOf(newest, d.Number) }
	if stays && !slices.ContainsFunc(r.With(LeftBehind), resized) || r.Block.Ambiguous() {
		return nil
	}
	return foreseen(r.To, r.Set, generation)
}

// foreseen returns a machine as it will be once it serves. It has no record, and so no metadata.
func foreseen(spec *provisionrv1.MachineSpec, set uint32, generation uint64) *provisionrv1.Machine {
	return &provisionrv1.Machine{Spec: spec, Status: &provisionrv1.MachineStatus{
		Phase: provisionrv1.Phase_PHASE_READY, ProvenGeneration: generation, Release: generation,
		Launch: &provisionrv1.LaunchRequest{KeptDisks: state.KeptDisks(spec.GetHardware()), DiskSet: set},
	}}
}

func isForeseen(m *provisionrv1.Machine) bool { return m != nil && m.Metadata == nil }

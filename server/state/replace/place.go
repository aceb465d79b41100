package replace

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/replay"
)

// nextSpec returns the spec of the next machine for a slot (a stable identity in a pool, such as db-1), including the provider and
// network in which to launch it.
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

// nextProvider chooses one of the pool's providers for the slot's next machine. Under the fallback policy it prefers the provider that
// the slot already uses to the pool's first choice, because a replacement elsewhere would be a move.
func (d *decision) nextProvider() string {
	if isPredicted(d.Old) {
		return state.Destination(d.Pool, d.Old) // The slot's records describe the real machine, not this predicted one.
	}
	if state.FallsBack(d.Pool) {
		for _, provider := range []string{TiedTo(d.s, d.Pool, d.name), d.row.GetFallback(), d.providerOfHolder(), d.providerOfUnreadyMachine()} {
			if state.UsesProvider(d.Pool, provider) {
				return provider
			}
		}
	}
	return state.ProviderFor(d.Pool, d.Index)
}

// providerOfHolder returns the provider of the slot's present machine, unless that has never come up. Such a machine is deleted before
// the next one is created, and leaves nothing that ties the slot to its provider.
func (d *decision) providerOfHolder() string {
	holder := d.s.Machine(d.row.GetHolder())
	if !cameUp(holder) && !state.Served(holder) && !d.s.Replays(replay.UnbornMachinesTieSlots) {
		return ""
	}
	return holder.GetSpec().GetProvider()
}

func cameUp(m *provisionrv1.Machine) bool { return m.GetStatus().GetAgent() != nil }

// providerOfUnreadyMachine returns the provider of the slot's last machine that came up, if it had kept disks and was never ready. Its
// services may have written to them, although nothing ties the slot there yet.
func (d *decision) providerOfUnreadyMachine() string {
	last := latest(d.s.MachinesAt(d.Pool.GetMetadata().GetName(), d.Index), cameUp)
	if state.Served(last) || d.s.Replays(replay.DiskContentsUnknown) {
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

// TiedTo returns the provider that has a slot's kept disks (the disks that outlive its machines), or "" if none of the pool's providers
// has them.
func TiedTo(s *state.Snapshot, pool *provisionrv1.Pool, slot string) string {
	if at := s.Slot(slot).GetDisksWith().GetProvider(); state.UsesProvider(pool, at) {
		return at
	}
	if home := s.DiskHome(slot); !home.GetReleased() && state.UsesProvider(pool, home.GetProvider()) {
		return home.GetProvider()
	}
	return ""
}

// via returns the spec of a temporary machine that must attach the slot's kept disks so that d.To can copy them, or nil if none is
// needed or possible. It is the spec of the last machine that had the disks.
func (d *decision) via() *provisionrv1.MachineSpec {
	last := d.row.GetDisksWith()
	switch {
	case state.Served(d.Old):
		last = d.Old.GetSpec()
	// The slot has no record, as when it was scaled away and is being added again.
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

// LastMachine returns the spec of the machine that last had the data of a slot that was scaled away, or nil. It ignores a machine of a
// deleted pool of the same name, because the current pool never requested such a machine.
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

// NeedsNewest reports whether an empty slot must get its pool's newest generation immediately, even if the rollout is paused or halted.
// New machines normally get the settled generation, the latest that was released to the whole pool. The exception applies if the slot
// would then start with outdated data, or without data that the pool keeps, or would put its data where the newest generation cannot
// use it.
func NeedsNewest(s *state.Snapshot, newest, settled *provisionrv1.Pool, index uint32) bool {
	withNewest := Decide(s, Slot{Pool: newest, Index: index})
	withSettled := Decide(s, Slot{Pool: settled, Index: index})
	// This holds even if the newest generation leaves another disk behind. Its plan named that loss and the disk is not deleted, whereas
	// nobody asked for services that start on a mix of current and outdated data.
	if len(withNewest.With(Returns)) < len(withSettled.With(Returns)) {
		return true
	}
	if !keepsAny(newest.GetSpec().GetHardware()) {
		return false
	}
	settledMachine := predictedMachine(withSettled.To, withSettled.Set, withSettled.To.GetPoolGeneration())
	laterUpgrade := Decide(s, Slot{Pool: newest, Index: index, Old: settledMachine})

	leftByNewest := withNewest.With(LeftBehind)
	if withNewest.Via != nil && withNewest.Block.Ambiguous() {
		// The block assumes that the machine which sends the data has the settled generation. With the newest, it mounts what that lists.
		leftByNewest = slices.DeleteFunc(leftByNewest, func(d Disk) bool { return hasFilesystemAt(newest, d.Path) })
	}
	settledLeavesMoreData := len(leftByNewest) < len(withSettled.With(LeftBehind))
	settledBlocksUpgrade := withNewest.Block == nil && laterUpgrade.Block.Ambiguous()
	return settledLeavesMoreData || settledBlocksUpgrade || mayHaveUnrecordedDisks(s, settled, withSettled.To, withNewest.To)
}

// mayHaveUnrecordedDisks reports whether a slot may have data on a kept disk that only the newer of two machines would attach. That is
// possible if the settled generation comes from a restored snapshot, which knows nothing of the disks that were created after it.
func mayHaveUnrecordedDisks(s *state.Snapshot, settled *provisionrv1.Pool, older, newer *provisionrv1.MachineSpec) bool {
	isRestored := s.CurrentRevision(settled).GetAt().AsTime().UnixNano() < s.RestoreID()
	notKeptByOlder := func(number uint32) bool { return !keeps(older, number) }
	return isRestored && slices.ContainsFunc(state.KeptDisks(newer.GetHardware()), notKeptByOlder)
}

// Interim predicts the machine that a slot may get before a rollout brings it the pool's newest generation, or returns nil. For
// example, while generation 3 is paused, an empty slot is filled from generation 2. Generation 3 then applies to that machine and its
// disks, which do not exist yet. See also [Successor].
func Interim(s *state.Snapshot, pool *provisionrv1.Pool, index uint32) *provisionrv1.Machine {
	name := pool.GetMetadata().GetName()
	slot := state.SlotNamed(name, index)
	holder := s.Machine(s.Slot(slot).GetHolder())
	if isBeingSetUp(holder) && state.DisksOf(holder) == nil && s.DiskHome(slot) != nil {
		return predictedMachine(holder.GetSpec(), 0, holder.GetSpec().GetPoolGeneration()) // Its data may be newer than the kept disks.
	}
	rolloutMayWait := brake.On(s, pool, nil).Stop(brake.Settle) || pool.GetSpec().GetRollout().GetPause()
	settlesImmediately := !rolloutMayWait && !s.HasMachines(name) && !s.HasServed(name)
	// There is no interim machine if new machines already get the newest generation, or are about to.
	if state.Wanted(pool, nil) == pool.GetMetadata().GetGeneration() || settlesImmediately {
		return nil
	}
	if holder == nil && NeedsNewest(s, pool, s.PoolAt(pool, state.Wanted(pool, nil)), index) {
		return nil
	}
	if holder != nil && !state.Stays(pool, index) {
		return ReplacementIfLost(s, pool, index) // The slot is being scaled away, and is empty by the time that scaling adds it again.
	}
	next := Successor(s, pool, index)
	if made := holder.GetSpec(); next == nil && keepsAny(made.GetHardware()) && holder.GetStatus().GetLaunch() == nil {
		return predictedMachine(made, By(s, holder).Set, state.Wanted(pool, holder)) // It will get its disks regardless of the rollout.
	}
	return next
}

// ReplacementIfLost predicts the machine that a slot gets if its current machine is lost during a rollout. That machine is created from
// the settled generation, even if the slot already had a newer one. It returns nil if no rollout is under way.
func ReplacementIfLost(s *state.Snapshot, pool *provisionrv1.Pool, index uint32) *provisionrv1.Machine {
	settled := state.Wanted(pool, nil)
	if settled == pool.GetMetadata().GetGeneration() {
		return nil
	}
	return ForEmptySlot(s, pool, settled, index)
}

// ForEmptySlot predicts the machine that a slot gets from a generation of its pool if it has none.
func ForEmptySlot(s *state.Snapshot, pool *provisionrv1.Pool, generation uint64, index uint32) *provisionrv1.Machine {
	r := Decide(s, Slot{Pool: s.PoolAt(pool, generation), Index: index})
	return predictedMachine(r.To, r.Set, generation)
}

// Successor predicts the machine that a slot is about to get at its current target generation, or returns nil.
func Successor(s *state.Snapshot, pool *provisionrv1.Pool, index uint32) *provisionrv1.Machine {
	holder := s.Machine(s.Slot(state.SlotNamed(pool.GetMetadata().GetName(), index)).GetHolder())
	generation := state.Wanted(pool, holder)
	r := Decide(s, Slot{Pool: s.PoolAt(pool, generation), Index: index, Old: holder})
	stays := holder != nil && holder.GetStatus().GetPhase() < provisionrv1.Phase_PHASE_DRAINING && r.Differs == ""
	// If keep was removed from a disk, even a repair gives the slot a machine whose disk cannot be resized in place. So if the disk's
	// size changes too, predict that machine although the current one stays.
	newest := &provisionrv1.MachineSpec{Hardware: pool.GetSpec().GetHardware()}
	resized := func(d Disk) bool { return state.SizeOf(r.To, d.Number) != state.SizeOf(newest, d.Number) }
	needsNoSuccessor := stays && !slices.ContainsFunc(r.With(LeftBehind), resized)
	if needsNoSuccessor || r.Block.Ambiguous() {
		return nil
	}
	return predictedMachine(r.To, r.Set, generation)
}

// OnceServing predicts a slot's machine, which is starting or in its turn, as it will be once it serves, if a new spec must already fit
// the machine's kept disks. Otherwise it returns nil.
func OnceServing(s *state.Snapshot, pool *provisionrv1.Pool, slot *provisionrv1.Slot) *provisionrv1.Machine {
	holder, home := s.Machine(slot.GetHolder()), Data(s, slot.GetMetadata().GetName())
	made, generation := holder.GetSpec(), state.Wanted(pool, holder)
	switch {
	// The machine may become ready before a new spec reaches it. A failing one does not count, so that its manifest can be corrected.
	case isBeingSetUp(holder) && holder.GetStatus().GetFailure() == nil:
		return predictedMachine(made, state.DisksOf(holder).GetSet(), generation)
	// The machine takes up kept disks that the slot had given up, for example when their provider was declared lost.
	case home.GetReleased() && home.GetPoolUid() == pool.GetMetadata().GetUid() && home.GetProvider() == made.GetProvider():
		return predictedMachine(made, home.GetSet(), generation)
	// The machine finishes its turn first, and may by then have unmounted a file system that a new spec wants copied.
	case holder.GetStatus().GetTurn() != nil, mayHaveHadTurn(s, holder, generation):
		return predictedMachine(made, state.DisksOf(holder).GetSet(), generation)
	}
	return nil
}

// mayHaveHadTurn reports whether a machine may have applied its target generation unknown to the servers: they have resumed from a
// snapshot in which it had not, and it has proven nothing since.
func mayHaveHadTurn(s *state.Snapshot, m *provisionrv1.Machine, generation uint64) bool {
	provenBeforeRestore := state.Served(m) && m.GetStatus().GetProvenAt().AsTime().UnixNano() < s.RestoreID()
	return provenBeforeRestore && !s.Recovering() && m.GetStatus().GetProvenGeneration() < generation
}

// AsReady returns a copy of a starting machine as it will be once it is ready. Unlike the prediction of [OnceServing], the copy is still
// the same machine, to which the slot's records refer.
func AsReady(pool *provisionrv1.Pool, m *provisionrv1.Machine) *provisionrv1.Machine {
	ready := proto.CloneOf(m)
	ready.Status.Phase, ready.Status.ProvenGeneration = provisionrv1.Phase_PHASE_READY, state.Wanted(pool, m)
	return ready
}

// isBeingSetUp reports whether a machine's agent is applying a spec, and the machine has never been ready.
func isBeingSetUp(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_CONVERGING && !state.Served(m)
}

// predictedMachine returns a hypothetical machine as it will be once it serves. It is recognised by its lack of metadata.
func predictedMachine(spec *provisionrv1.MachineSpec, set uint32, generation uint64) *provisionrv1.Machine {
	return &provisionrv1.Machine{Spec: spec, Status: &provisionrv1.MachineStatus{
		Phase: provisionrv1.Phase_PHASE_READY, ProvenGeneration: generation, Release: generation,
		Launch: &provisionrv1.LaunchRequest{KeptDisks: state.KeptDisks(spec.GetHardware()), DiskSet: set},
	}}
}

func isPredicted(m *provisionrv1.Machine) bool { return m != nil && m.Metadata == nil }

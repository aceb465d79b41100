package restored

import (
	"slices"
	"strings"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// The names of the parts of a machine's configuration, which are compared after the cluster is restored from a snapshot. They appear in
// messages, and are also stored in the signed receipts that machines keep, so they cannot be reworded.
const (
	PartSpec     = "its spec"
	PartSettings = "its network settings or certificate authorities"
	PartLock     = "its package lock"
	PartSecret   = "the secret "
	PartMembers  = "the machines that it knows"
	PartVpn      = "its VPN peers"
	PartHold     = "its maintenance hold"
)

// SkipsToNewest reports whether a machine must get the newest version (generation) of its pool's spec at once, instead of when the
// rollout reaches it. differs lists the parts in which the machine's configuration differs from the restored state.
//
// For example, a machine runs a spec that is newer than the restored snapshot, and an operator applies that spec again. If the machine
// waited for the rollout, it would first be reverted to the snapshot's older spec.
func SkipsToNewest(s *state.Snapshot, m *provisionrv1.Machine, differs []string) bool {
	pool := s.Pool(m.GetSpec().GetPool())
	if pool == nil || state.Wanted(pool, m) == pool.GetMetadata().GetGeneration() {
		return false
	}
	appliedSince := s.CurrentRevision(pool).GetAt().AsTime().UnixNano() >= s.RestoreID()
	return appliedSince && slices.ContainsFunc(differs, partOfGeneration)
}

func partOfGeneration(part string) bool {
	return part == PartSpec || part == PartLock || strings.HasPrefix(part, PartSecret)
}

// describeParts says in which parts a machine's configuration differs, and what a person can do about it.
func describeParts(differs []string) string {
	var advice []string
	if slices.ContainsFunc(differs, func(part string) bool { return part != PartMembers && part != PartHold }) {
		advice = append(advice, "apply your current manifests and set changed secrets again")
	}
	if slices.Contains(differs, PartHold) {
		advice = append(advice, "repeat your last `provisionr machine hold` or `provisionr machine release` of it")
	}
	if advice == nil {
		advice = []string{"this comes from other machines, so deal with any other differences first"}
	}
	return "it keeps its configuration, which differs from the restored one in " + strings.Join(differs, ", ") + "; " + strings.Join(advice, "; ")
}

// describeRevert says what resuming does to a machine whose configuration differs in these parts. The servers have only a hash of its
// newer spec, so they cannot name the entries that it loses.
func describeRevert(differs []string) string {
	effect := "it gets the configuration that the servers have, which may restart its services"
	if slices.Contains(differs, PartSpec) {
		effect += "; whatever only the newer spec lists is undone, so file systems that you added since, even on kept disks, are unmounted"
	}
	return effect
}

// describeHoldEnd returns a clause for a machine that was put on hold after the snapshot, or "".
func describeHoldEnd(m *provisionrv1.Machine) string {
	if m.GetStatus().GetHold() != nil || !slices.Contains(m.GetStatus().GetComparison().GetDiffers(), PartHold) {
		return ""
	}
	return "; its hold ends, so its agent reverts the changes made by hand and starts the services that were stopped"
}

// describeMisfit returns a clause that says why the configuration that the servers have was written for another kind of machine than m,
// or "". Normally such a machine keeps its own configuration until it is replaced, but the restore has lost that.
func describeMisfit(s *state.Snapshot, m *provisionrv1.Machine) string {
	if s.Pool(m.GetSpec().GetPool()) == nil || !slices.Contains(m.GetStatus().GetComparison().GetDiffers(), PartSpec) {
		return ""
	}
	if why := replace.Of(s, m, time.Time{}).Differs; why != "" {
		return "; it may then fail until it is replaced, because " + why
	}
	return ""
}

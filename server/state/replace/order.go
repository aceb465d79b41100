package replace

import (
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// NoticeAhead is how long before its announced end a machine gets a replacement.
const NoticeAhead = 10 * time.Minute

// Order is how a slot passes from one machine to the next.
type Order int

const (
	// DeleteFirst launches the new machine when the old one is gone.
	DeleteFirst Order = iota
	// RenameThenDrain has it serve beside the old one and get the name. Then the old one drains.
	RenameThenDrain
	// DrainThenRename has it serve beside the old one, which drains under its name first, because a workflow may need its peers to know it.
	DrainThenRename
	// StopThenRename has it stand by until the old one has drained and stopped its services.
	StopThenRename
)

func (d *decision) decideOrder() {
	made := d.Old.GetSpec()
	elsewhere := made.GetProvider() != d.To.GetProvider() || made.GetNetwork() != d.To.GetNetwork()
	d.Exclusive = exclusive(state.At(d.Pool, d.To.GetProvider()), made)
	d.Surge = d.surge()
	d.Moves = d.Misplaced && d.Surge > 0 || d.New != nil && elsewhere
	d.Announced = d.announced()
	if from, fellBack := ReturnsToSpot(d.newest, d.Old); fellBack && d.Cause == None && d.Announced == "" {
		d.BackToSpot = d.due(from)
	}
	besideOld := d.New != nil || d.Announced != "" || d.BackToSpot || d.Surge > 0 && d.handsOver()
	othersServe := state.Members(d.newest) > 1 && state.MaxUnavailable(d.newest) > 0
	switch {
	case !besideOld:
		d.Order = DeleteFirst
	case elsewhere && d.standsBy():
		d.Order = StopThenRename
	case elsewhere && othersServe && len(d.s.BeforeLeaving(made.GetPool())) > 0:
		d.Order = DrainThenRename
	default:
		d.Order = RenameThenDrain
	}
}

// exclusive reports whether a pool's next machine needs the kept disks or the reserved address of one that was made.
func exclusive(pool *provisionrv1.Pool, made *provisionrv1.MachineSpec) bool {
	address := state.PublicAddress(pool.GetSpec().GetPlacement(), made.GetIndex())
	if address != "" && address == state.PublicAddress(made.GetPlacement(), made.GetIndex()) {
		return true
	}
	return keepsAny(pool.GetSpec().GetHardware()) && keepsAny(made.GetHardware())
}

// surge has a default only for moves, because the new place may not work at all.
func (d *decision) surge() int {
	surge := int(d.newest.GetSpec().GetSafety().GetMaxSurge())
	if safety := d.newest.GetSpec().GetSafety(); d.Misplaced && (safety == nil || safety.MaxSurge == nil) {
		surge = max(1, state.MaxUnavailable(d.newest))
	}
	switch {
	case state.Spent(d.newest, d.Old):
		return 0
	case d.Misplaced && leavesDisks(d.Old.GetSpec(), d.nextSpec()):
		return max(1, surge)
	case d.Exclusive:
		return 0
	}
	return surge
}

// announced returns the notice for which the machine gets a replacement, or "". A copy that has begun goes on as it would without one.
func (d *decision) announced() string {
	notice := d.Old.GetStatus().GetNotice()
	switch {
	case !provider.TakesAway(notice), d.newest.GetSpec().GetSafety().GetRepairDisabled():
	case d.Exclusive && !d.Moves, d.Copies && d.New != nil:
	case notice.GetAt() == nil, Reclaimed(d.s, d.Old), d.due(notice.GetAt().AsTime().Add(-NoticeAhead)):
		return "the provider announces " + notice.GetKind()
	}
	return ""
}

// Reclaimed reports whether the provider is about to take a spot machine away. m may be nil.
func Reclaimed(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return provider.Reclaims(m.GetStatus().GetNotice()) && s.FeatureLevel() >= state.LevelReclaims
}

// standsBy reports whether a machine in another place must not run its services beside the old one: it has yet to get the data, or the
// other members know a machine by its name or number, as in a quorum or among replicas that must drain.
func (d *decision) standsBy() bool {
	if d.New != nil && d.row.GetHeir() == d.New.GetMetadata().GetName() {
		return d.New.GetStatus().GetStandby() != nil // It was decided when the machine was made.
	}
	policy := d.Pool.GetSpec().GetRollout()
	return policy.GetMembersAtOnce() > 0 || policy.GetMustDrain() || leavesDisks(d.Old.GetSpec(), d.To)
}

// ReturnsToSpot returns from when on a machine that fell back to on-demand capacity is replaced by a spot machine. An exclusive one never
// is: it would have to go before anybody knows that there is spot capacity.
func ReturnsToSpot(pool *provisionrv1.Pool, m *provisionrv1.Machine) (from time.Time, ok bool) {
	if m.GetSpec().GetSpot() == nil || !state.Served(m) || state.IsSpot(m) {
		return time.Time{}, false
	}
	pool = state.At(pool, m.GetSpec().GetProvider())
	after := pool.GetSpec().GetSpot().GetReturnAfter()
	return m.GetStatus().GetLaunchedAt().AsTime().Add(after.AsDuration()), after != nil && !exclusive(pool, m.GetSpec())
}

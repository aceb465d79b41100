package poolview

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// BalanceTimeout limits one round of provider calls for a pool's load balancer groups. The next round continues where it stopped.
	// The timeout is long because Azure's health calls are slow.
	BalanceTimeout = 2 * time.Minute
	// drainStartsWithin is the longest time until a withdrawn machine is recorded as draining or as failing to: the current round plus one
	// more.
	drainStartsWithin = 2 * BalanceTimeout
	// leaveSlack is how long the calls that remove a machine from a group may fail before the group's drainTimeout starts anyway.
	leaveSlack = 30 * time.Second
	// maxOverlap is how long a replaced machine may stay in its groups for its replacement to get healthy there.
	maxOverlap = 5 * time.Minute
)

// Seat is a machine's actual or intended membership in one target group of a load balancer.
type Seat struct {
	Machine *provisionrv1.Machine
	// Membership is a copy of the stored record, or a new record if none is stored.
	*provisionrv1.Membership
	// Named is true if the machine's spec lists the group. Wanted is true if the machine should be in the group at present.
	Named, Wanted bool
	// Returns is true if the pool is switching from this group to others, and the machine is temporarily out of service and may need to
	// rejoin it.
	Returns bool
}

// Recorded reports whether the seat must be stored in the machine's status.
func (s Seat) Recorded() bool {
	mayRejoin := s.State == leftOut && (s.Wanted || s.Returns)
	return s.Named || !Drained(s.Membership) || mayRejoin
}

// Seats returns the load balancer memberships that a pool's machines have or should have. The pool may have been deleted.
//
// A machine belongs in its groups if it has the best [Standing] at its provider and is not [Withdrawn]. To avoid emptying a group, these
// machines stay too:
//
//   - All of a provider's machines that have been ready, while none of them is known to live. Unlike a DNS name, a load balancer has a
//     health check of its own, which finds the first one that returns.
//   - A machine whose replacement has taken over its slot, until the replacement is healthy.
//   - A machine in an old group that the pool has replaced with new groups, until it is healthy in the new groups. Only maxUnavailable
//     machines leave at a time, because the old and the new name may refer to the same group.
func Seats(s *state.Snapshot, pool string, now time.Time) (seats []Seat) {
	bestAt, departuresLeft := map[string]Standing{}, max(1, state.MaxUnavailable(s.Pool(pool)))
	for m := range s.MachinesOf(pool) {
		bestAt[m.GetSpec().GetProvider()] = max(bestAt[m.GetSpec().GetProvider()], StandingOf(m))
		if Serves(m) {
			departuresLeft -= countIf(slices.ContainsFunc(seatsOf(s, m), Seat.inTransition), 1)
		}
	}
	for m := range s.MachinesOf(pool) {
		own := seatsOf(s, m)
		best := bestAt[m.GetSpec().GetProvider()]
		wanted := !Withdrawn(m) && (StandingOf(m).Listed(best) || best < LastResort && state.Served(m))
		hasNamedGroups := slices.ContainsFunc(own, func(seat Seat) bool { return seat.Named })
		for _, seat := range own {
			switch {
			case seat.Named:
				seat.Wanted = wanted
				// A replaced machine stays in the group for a limited time, until its replacement is healthy.
				if !wanted && seat.State == healthy {
					seat.Wanted = now.Before(overlapsUntil(s, m)) && !healthyInAllGroups(s, successor(s, m))
				}
			// The remaining cases concern an old group, which the spec does not name. The machine leaves it at once if the machine is
			// out of service or has no new groups to wait for.
			case !wanted, !hasNamedGroups:
				seat.Returns = hasNamedGroups
			// Stay in the old group until healthy in the new groups, but do not reverse a drain that has begun.
			case !healthyInAllGroups(s, m):
				seat.Wanted = seat.State != drainingOut
			// The machine is healthy in the new groups. It leaves the old group unless too many machines are already in transition.
			case provider.InGroup(seat.Membership):
				seat.Wanted = departuresLeft <= 0
				departuresLeft--
			}
			// Since is nil if the membership has no stored record yet. Create a record only for a group that the machine should join.
			// It waits while its agent is silent, because only the agent's receipt could tell a restored cluster that it has joined.
			if seat.Since == nil && (!seat.Wanted || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_UNREACHABLE) {
				continue
			}
			if seat.Since == nil {
				seat.Since = timestamppb.New(now)
			}
			seats = append(seats, seat)
		}
	}
	return seats
}

// inTransition reports whether the machine has yet to arrive in a named group, or is leaving another.
func (s Seat) inTransition() bool { return (s.Named && s.State != healthy) || s.State == drainingOut }

// seatsOf returns a machine's seats in the groups of its spec, and then in the others that it has a record of.
func seatsOf(s *state.Snapshot, m *provisionrv1.Machine) (seats []Seat) {
	var named []*provisionrv1.LoadBalancer
	if m.GetStatus().GetPhase() != gone {
		named = spec.Balancers(s.PoolOf(m).GetSpec(), m.GetSpec().GetProvider())
	}
	for _, group := range named {
		seats = append(seats, Seat{Machine: m, Membership: &provisionrv1.Membership{Group: group, State: leftOut}, Named: true})
	}
	for _, record := range m.GetStatus().GetLoadBalancers() {
		record = proto.CloneOf(record)
		if i := spec.GroupIndex(named, record.GetGroup()); i >= 0 {
			record.Group, seats[i].Membership = named[i], record
		} else {
			seats = append(seats, Seat{Machine: m, Membership: record})
		}
	}
	return seats
}

// healthyInAllGroups reports whether a machine is ready, and healthy in all groups of its spec.
func healthyInAllGroups(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return Serves(m) && !slices.ContainsFunc(seatsOf(s, m), func(seat Seat) bool { return seat.Named && seat.State != healthy })
}

// Withdrawn reports whether a machine may not join a load balancer, because it is being interrupted or removed.
func Withdrawn(m *provisionrv1.Machine) bool {
	// A machine that has a turn stays out of its load balancers until the turn reaches the stage in which it rejoins them.
	turn := m.GetStatus().GetTurn()
	return (turn != nil && turn.GetStage() != provisionrv1.Turn_STAGE_RETURNING) || WithdrawnApartFromTurn(m)
}

// WithdrawnApartFromTurn reports whether a machine would be [Withdrawn] even if it had no turn.
func WithdrawnApartFromTurn(m *provisionrv1.Machine) bool {
	status := m.GetStatus()
	return status.GetPhase() >= draining || status.GetReboot() != nil || status.GetStandby() != nil || status.GetQuarantined() != ""
}

// MayHaveRejoined reports whether a machine may be back in its load balancers although a restored snapshot says that it is [Withdrawn].
// That is so until the servers have compared it with the snapshot, unless its deletion had begun or it had failed.
func MayHaveRejoined(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return !s.Compared(m) && m.GetStatus().GetPhase() <= draining
}

// successor returns the machine that has taken over the slot of another, or nil.
func successor(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.Machine {
	if id := s.Slot(m.GetSpec().GetSlot()).GetHolder(); id != m.GetMetadata().GetName() {
		return s.Machine(id)
	}
	return nil
}

// overlapsUntil returns until when a replaced machine may stay in its groups, or zero if it may not. A machine with a notice from its
// provider has no time to stay.
func overlapsUntil(s *state.Snapshot, m *provisionrv1.Machine) time.Time {
	status := m.GetStatus()
	if status.GetPhase() != draining || status.GetNotice() != nil || status.GetStandby() != nil || successor(s, m) == nil {
		return time.Time{}
	}
	return status.GetSince().AsTime().Add(maxOverlap)
}

// Drained reports whether a machine with this record has no requests from the group.
func Drained(m *provisionrv1.Membership) bool {
	return m.GetState() == leftOut || m.GetState() == noGroup
}

// DrainLimit returns the longest time that a machine takes to leave load balancers that answer at once.
func DrainLimit(m *provisionrv1.Machine) (limit time.Duration) {
	for _, record := range m.GetStatus().GetLoadBalancers() {
		limit = max(limit, leaveSlack+provider.DrainTimeout(record.GetGroup()))
	}
	return limit
}

// LeaveLimit is [DrainLimit] for balancers that are slow to answer.
func LeaveLimit(m *provisionrv1.Machine) time.Duration {
	if len(m.GetStatus().GetLoadBalancers()) == 0 {
		return 0
	}
	return drainStartsWithin + DrainLimit(m)
}

// DrainedAt returns when a machine that was withdrawn at the time since finished leaving all its load balancers. For a group that it
// has not left yet, the drain deadline is used instead.
//
// No drain advances while a restored cluster waits, so the deadlines of a drain, and of what follows it, start again when it resumes.
func DrainedAt(s *state.Snapshot, m *provisionrv1.Machine, since time.Time) (at time.Time) {
	if resumed := s.Cluster().GetLastRecovery().GetEnded(); resumed != nil && resumed.AsTime().After(since) {
		since, at = resumed.AsTime(), resumed.AsTime()
	}
	for _, record := range m.GetStatus().GetLoadBalancers() {
		left := record.GetSince().AsTime()
		if !Drained(record) {
			left = drainDeadline(s, m, record, since)
		}
		if left.After(at) {
			at = left
		}
	}
	return at
}

// drainDeadline returns until when a machine may drain from a group. A spot machine that is being reclaimed drains for at most half of
// its notice period, to leave time for its beforeLeaving task.
func drainDeadline(s *state.Snapshot, m *provisionrv1.Machine, record *provisionrv1.Membership, since time.Time) time.Time {
	if notice := m.GetStatus().GetNotice(); provider.Reclaims(notice) {
		return since.Add(min(DrainLimit(m), notice.GetAt().AsTime().Sub(since)/2))
	}
	if record.GetState() == drainingOut { // A drain that began late gets its whole time.
		return record.GetSince().AsTime().Add(DrainLimit(m))
	}
	if until := overlapsUntil(s, m); until.After(since) {
		since = until
	}
	// The calls to the load balancer are failing, so allow no extra time for the drain to start.
	if record.GetError() != "" {
		return since.Add(DrainLimit(m))
	}
	return since.Add(LeaveLimit(m))
}

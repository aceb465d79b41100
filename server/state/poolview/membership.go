package poolview

import (
	"cmp"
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
	// BalanceTimeout bounds one round of calls for a pool's groups. The next goes on where they ended. Azure's health calls are slow.
	BalanceTimeout = 2 * time.Minute
	// answerWithin is how soon a withdrawn machine is recorded as draining, or with an error: after the round under way, and another.
	answerWithin = 2 * BalanceTimeout
	// leaveSlack is how long the calls that take a machine out of a group may fail before its drainTimeout counts anyway.
	leaveSlack = 30 * time.Second
	// overlap is how long a replaced machine may stay in its groups for its replacement to get healthy there.
	overlap = 5 * time.Minute
)

// Seat is a machine's place in a group of a load balancer.
type Seat struct {
	Machine *provisionrv1.Machine
	// Membership is a copy of the record, or a new one.
	*provisionrv1.Membership
	// Named is set if the machine's spec has the group, and Wanted if the machine belongs there now.
	Named, Wanted bool
	// Returns is set for a group that the pool is exchanging, which a machine that is out for now may need again.
	Returns bool
}

// Recorded reports whether the machine's status keeps the seat.
func (s Seat) Recorded() bool {
	return s.Named || !Drained(s.Membership) || s.State == leftOut && (s.Wanted || s.Returns)
}

// Seats returns the places that a pool's machines have in load balancers, or should have. The pool may have been deleted.
//
// The members are the machines that serve and are not [Withdrawn]. So that a group is not emptied, three more kinds stay:
//   - all of a provider's machines while none of them serves: a proof that fails everywhere says less than the balancer's own check;
//   - a machine whose replacement has its name, until that is healthy;
//   - a machine in a group that its pool has given up for others, until it is healthy in those. Only maxUnavailable leave at a time,
//     because two names may stand for one group.
func Seats(s *state.Snapshot, pool string, now time.Time) (seats []Seat) {
	serving, room := map[string]bool{}, max(1, state.MaxUnavailable(s.Pool(pool)))
	for m := range s.MachinesOf(pool) {
		if Serves(m) {
			serving[m.GetSpec().GetProvider()] = true
			room -= when(slices.ContainsFunc(seatsOf(s, m), Seat.inPassage), 1)
		}
	}
	for m := range s.MachinesOf(pool) {
		own := seatsOf(s, m)
		wanted := !Withdrawn(m) && (Serves(m) || state.Served(m) && !serving[m.GetSpec().GetProvider()])
		switches := slices.ContainsFunc(own, func(seat Seat) bool { return seat.Named })
		for _, seat := range own {
			switch {
			case seat.Named:
				seat.Wanted = wanted || seat.State == healthy && now.Before(overlapsUntil(s, m)) && !admitted(s, successor(s, m))
			case !wanted, !switches:
				seat.Returns = switches
			case !admitted(s, m):
				seat.Wanted = seat.State != drainingOut
			case provider.InGroup(seat.Membership):
				seat.Wanted = room <= 0
				room--
			}
			if seat.Since == nil && !seat.Wanted {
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

// inPassage reports whether the machine has yet to arrive in a named group, or is leaving another.
func (s Seat) inPassage() bool { return s.Named && s.State != healthy || s.State == drainingOut }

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

// admitted reports whether a machine is ready, and healthy in all groups of its spec.
func admitted(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return Serves(m) && !slices.ContainsFunc(seatsOf(s, m), func(seat Seat) bool { return seat.Named && seat.State != healthy })
}

// Withdrawn reports whether a machine may not join a load balancer, because it is being interrupted or removed.
func Withdrawn(m *provisionrv1.Machine) bool {
	status := m.GetStatus()
	if turn := status.GetTurn(); turn != nil && turn.GetStage() != provisionrv1.Turn_STAGE_RETURNING {
		return true
	}
	return status.GetPhase() >= draining || status.GetReboot() != nil || status.GetStandby() != nil || status.GetQuarantined() != ""
}

// successor returns the machine that has taken over the slot of another, or nil.
func successor(s *state.Snapshot, m *provisionrv1.Machine) *provisionrv1.Machine {
	if id := s.Slot(m.GetSpec().GetSlot()).GetHolder(); id != m.GetMetadata().GetName() {
		return s.Machine(id)
	}
	return nil
}

// overlapsUntil returns until when a replaced machine may stay in its groups, or zero. One with a notice has no time for that.
func overlapsUntil(s *state.Snapshot, m *provisionrv1.Machine) time.Time {
	status := m.GetStatus()
	if status.GetPhase() != draining || status.GetNotice() != nil || status.GetStandby() != nil || successor(s, m) == nil {
		return time.Time{}
	}
	return status.GetSince().AsTime().Add(overlap)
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
	return answerWithin + DrainLimit(m)
}

// DrainedAt returns when a machine that was withdrawn at since had left its load balancers, or else when that is no longer waited for.
func DrainedAt(s *state.Snapshot, m *provisionrv1.Machine, since time.Time) (at time.Time) {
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

// drainDeadline returns until when a machine may drain. A reclaimed one keeps half of its notice for beforeLeaving.
func drainDeadline(s *state.Snapshot, m *provisionrv1.Machine, record *provisionrv1.Membership, since time.Time) time.Time {
	if notice := m.GetStatus().GetNotice(); provider.Reclaims(notice) {
		return since.Add(min(DrainLimit(m), notice.GetAt().AsTime().Sub(since)/2))
	}
	if record.GetState() == drainingOut { // A drain that began late gets its whole time.
		return record.GetSince().AsTime().Add(DrainLimit(m))
	}
	since = cmp.Or(overlapsUntil(s, m), since)
	if record.GetError() != "" {
		return since.Add(DrainLimit(m))
	}
	return since.Add(LeaveLimit(m))
}

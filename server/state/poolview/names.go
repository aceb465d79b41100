package poolview

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Standing ranks a machine's claim to clients. A shared DNS name, a member list or a load balancer has the machines of the best standing
// among its candidates. Like a load balancer whose targets are all unhealthy, a name thus keeps its live machines when all of them fail:
//
//	db-1         db-2         db-3         the pool's name has
//	ready        fails        dead         db-1
//	fails        fails        dead         db-1 and db-2
//	fails        fails        silent       all three, until a probe shows whether db-3 serves
//	dead         dead         booting      nothing
type Standing int

const (
	// Unlisted machines get no clients. They are dead, leaving, quarantined or without their data, or were never ready.
	Unlisted Standing = iota
	// Rebooting machines keep a name from vanishing, which resolvers would remember for longer than the reboot takes.
	Rebooting
	// LastResort machines get clients only while no machine is in service.
	LastResort
	// HandedOver machines serve, but have left their clients to the others for a turn.
	HandedOver
	// InService machines always get clients.
	InService
)

// StandingOf returns the standing of a machine, which may be nil. It alone decides who is in a name. The state machine must advance the
// zones' serial whenever the result changes.
func StandingOf(m *provisionrv1.Machine) Standing {
	switch status, turn := m.GetStatus(), m.GetStatus().GetTurn(); {
	// Its agent has disconnected and it may have died, so it does not keep the live machines out of the name.
	case Serves(m) && status.GetLastResort():
		return LastResort
	case Serves(m) && turn.GetHandsOver() && turn.GetStage() != provisionrv1.Turn_STAGE_RETURNING:
		return HandedOver
	case Serves(m):
		return InService
	case servesUnlessRebooting(m):
		return Rebooting
	case status.GetLastResort() && !WithdrawnApartFromTurn(m):
		return LastResort
	}
	return Unlisted
}

// Listed reports whether a machine of this standing is in a name whose best machine has the standing best.
func (s Standing) Listed(best Standing) bool { return s != Unlisted && s == best }

// BestStanding returns the standing of the machines in a pool's own names. It reads the slots only up to the first that is in service.
func BestStanding(s *state.Snapshot, pool string) (best Standing) {
	for slot := range s.SlotsOf(pool) {
		if best = max(best, StandingOf(s.Machine(slot.GetHolder()))); best == InService {
			break
		}
	}
	return best
}

// InNames reports whether a slot's machine is in its pool's own names. m may be nil.
func InNames(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return StandingOf(m).Listed(BestStanding(s, m.GetSpec().GetPool()))
}

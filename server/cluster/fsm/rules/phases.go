package rules

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// Rank returns the position of a phase in a machine's life cycle, or 0 for an unknown phase. A machine never moves to a lower rank. The
// phases of a running machine share one rank, so it can move freely among them.
func Rank(p provisionrv1.Phase) int {
	switch p {
	case provisionrv1.Phase_PHASE_PENDING:
		return 1
	case provisionrv1.Phase_PHASE_LAUNCHING:
		return 2
	case provisionrv1.Phase_PHASE_BOOTING:
		return 3
	case provisionrv1.Phase_PHASE_JOINING:
		return 4
	case provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_DEGRADED,
		provisionrv1.Phase_PHASE_UNREACHABLE:
		return 5
	case provisionrv1.Phase_PHASE_FAILED:
		return 6
	case provisionrv1.Phase_PHASE_DRAINING:
		return 7
	case provisionrv1.Phase_PHASE_TERMINATING:
		return 8
	case provisionrv1.Phase_PHASE_GONE:
		return 9
	}
	return 0
}

// MayMove reports whether a phase transition is allowed after the given number of launch attempts.
func MayMove(from, to provisionrv1.Phase, attempts uint32) bool {
	switch {
	case Rank(to) == 0 || Rank(from) == 0 || from == provisionrv1.Phase_PHASE_GONE:
		return false
	case from == to:
		return true
	case to == provisionrv1.Phase_PHASE_LAUNCHING:
		// Only the BeginLaunch command enters this phase, because the launch request must be committed with the transition.
		return false
	// A machine must be terminated first, unless it was never launched.
	case to == provisionrv1.Phase_PHASE_GONE:
		return from == provisionrv1.Phase_PHASE_TERMINATING || attempts == 0
	// A machine that was never launched cannot be booting or running. It can only fail or be removed.
	case attempts == 0 && Rank(to) <= Rank(provisionrv1.Phase_PHASE_UNREACHABLE):
		return false
	}
	return Rank(to) >= Rank(from)
}

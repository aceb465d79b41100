package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// Values of MemberStatus.Health.
const (
	MemberAlive       = "alive"
	MemberUnreachable = "unreachable"
)

// HealthyVoter reports whether a member counts towards the majority: it votes, answers and can write its log.
func HealthyVoter(m *provisionrv1.MemberStatus) bool {
	return m.GetVoter() && m.GetHealth() == MemberAlive && m.GetFault() == ""
}

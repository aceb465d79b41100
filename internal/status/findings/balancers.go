package findings

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

var membershipStateText = map[provisionrv1.Membership_State]string{
	provisionrv1.Membership_STATE_JOINING:   "not healthy yet",
	provisionrv1.Membership_STATE_HEALTHY:   "healthy",
	provisionrv1.Membership_STATE_UNHEALTHY: "unhealthy",
	provisionrv1.Membership_STATE_DRAINING:  "draining",
	provisionrv1.Membership_STATE_OUT:       "not a member",
	provisionrv1.Membership_STATE_NO_GROUP:  "the group does not exist",
}

// Membership describes a machine's state in a load balancer, or the error that prevented reading it.
func Membership(m *provisionrv1.Membership) string {
	switch {
	case m.GetError() != "":
		return m.GetError()
	case m.GetDetail() != "":
		return membershipStateText[m.GetState()] + " (" + m.GetDetail() + ")"
	}
	return membershipStateText[m.GetState()]
}

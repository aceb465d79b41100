package roster

import (
	"slices"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// FollowFor is how long a server sends each change of members to an agent that has asked for names. It is part of the protocol.
const FollowFor = 2 * time.Minute

// BatchDelay returns how long a server with so many agents gathers the changes of members that can wait. It grows with the cost of a
// batch, so that batches take the same small share of a processor in a fleet of any size.
func BatchDelay(agents int) time.Duration {
	return max(time.Second, time.Duration(agents)*3*time.Millisecond)
}

// SameNames reports whether two members, which may be nil, have the same forward and reverse records.
func SameNames(a, b *agentv1.Member) bool {
	return a.GetFqdn() == b.GetFqdn() && a.GetAddress() == b.GetAddress() && slices.Equal(a.GetFurtherAddresses(), b.GetFurtherAddresses())
}

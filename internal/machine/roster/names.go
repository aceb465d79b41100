package roster

import (
	"slices"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// FollowFor is how long a server keeps sending every membership change to an agent after that agent has asked for the current DNS names
// of members. It is part of the protocol.
const FollowFor = 2 * time.Minute

// BatchDelay returns how long a server with the given number of agents collects non-urgent membership changes before it sends them. The
// delay grows with the cost of a batch, so that batches use the same small share of a CPU in a fleet of any size.
func BatchDelay(agents int) time.Duration {
	return max(time.Second, time.Duration(agents)*3*time.Millisecond)
}

// SameNames reports whether two members, which may be nil, have the same forward and reverse DNS records.
func SameNames(a, b *agentv1.Member) bool {
	return a.GetFqdn() == b.GetFqdn() && a.GetAddress() == b.GetAddress() && slices.Equal(a.GetFurtherAddresses(), b.GetFurtherAddresses())
}

package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// setTimeouts changes Raft's heartbeat and election timeouts. When the heartbeat timeout is lowered, a follower checks at once
// whether its leader is overdue, instead of waiting for its randomised timer.
func (n *Node) setTimeouts(heartbeat, election time.Duration) {
	r := n.raft.Load()
	c := r.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, election
	if err := r.ReloadConfig(c); err != nil {
		n.config.Logger.Warn("cannot change the election timeouts", "err", err)
	}
}

// electSelfIfAlone lets the only voter lead without first waiting for a leader that cannot exist.
func (n *Node) electSelfIfAlone() {
	if n.alone() && n.suffrage(n.config.Name) == raft.Voter {
		n.setTimeouts(n.config.HeartbeatTimeout+1, n.config.ElectionTimeout+1)
		n.setTimeouts(n.config.HeartbeatTimeout, n.config.ElectionTimeout)
	}
}

package consensus_test

import (
	"context"
	"syscall"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// withoutTimeouts starts three members whose Raft timeouts outlast the test. The first one leads.
func withoutTimeouts(t *testing.T) *cluster {
	c := &cluster{t: t, ca: newAuthority(t), net: newNetwork(), tune: noTimeouts}
	c.run(3)
	return c
}

func noTimeouts(c *consensus.Config) {
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaseTimeout = time.Minute, time.Minute, time.Minute
}

func TestCrashOfLeaderStartsElectionAtOnce(t *testing.T) {
	// With these timeouts, only the followers' detection of the leader's closed port can start an election.
	c := withoutTimeouts(t)
	c.servers[0].stop()
	c.eventually("an election", func() bool { return c.servers[1].node.Leader() != "s1" })
}

// A firewall that rejects connections looks like a crash of the leader. The election that the follower starts by mistake must not
// depose the leader.
func TestRejectedFollowerDeposesNobody(t *testing.T) {
	c := &cluster{t: t, ca: newAuthority(t), net: newNetwork(), tune: noTimeouts}
	c.net.refusal = syscall.ECONNREFUSED
	c.run(3)
	c.net.isolate("s2", true)
	c.eventually("s2 campaigns", func() bool { return c.servers[1].node.Leader() != "s1" })
	if err := c.servers[0].node.VerifyLeader(t.Context()); err != nil {
		t.Errorf("s1 no longer leads: %v", err)
	}
}

func TestNonVoterCannotConfirmLeadership(t *testing.T) {
	c := withoutTimeouts(t)
	leader := c.servers[0]
	leader.do("", &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: &provisionrv1.Member{
		Metadata: &provisionrv1.Metadata{Name: "s3"}, FeatureLevel: fsm.Level, NonVoting: true,
	}}}})
	c.eventually("s3 has no vote", func() bool { return !c.servers[2].node.Status().GetVoter() })
	// The leader can now reach only the non-voter s3, so it has one of two votes.
	c.net.isolate("s2", true)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if leader.node.VerifyLeader(ctx) == nil {
		t.Error("leadership was confirmed without the second voter")
	}
}

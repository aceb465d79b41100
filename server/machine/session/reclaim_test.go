package session

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// Safeguard: An agent's notice counts only if its own machine is a spot machine.
func TestOnlyASpotMachineIsReclaimed(t *testing.T) {
	m := startServer(t, nil)
	self := &provisionrv1.Member{Metadata: named("s1"), FeatureLevel: fsm.Level, AgentAddress: "192.0.2.1:7444"}
	m.log.mustCommit(t, putMember(self), setFeatureLevel(fsm.Level))
	// An agent reports that the cloud will reclaim its machine at Unix time 7. That cannot be true of an on-demand machine, so the
	// notice must be stored only for the spot machine.
	for index, spot := range []bool{false, true} {
		id := m.log.launch(t, "zk", uint32(index+1))
		m.log.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_BeginLaunch{BeginLaunch: &raftlogv1.BeginLaunch{
			Launch:   &provisionrv1.LaunchRequest{MachineId: id, Attempt: 2, Choice: &provisionrv1.Choice{Spot: spot}},
			Deadline: timestamppb.New(time.Now().Add(time.Hour)),
		}}})
		if err := m.commitReclaim(t.Context(), id, &agentv1.Reclaim{At: 7}); err != nil {
			t.Fatal(err)
		}
		if got := m.log.store.Read().Machine(id).GetStatus().GetNotice(); (got.GetFromAgent() && got.GetAt().GetSeconds() == 7) != spot {
			t.Errorf("spot %t: got the notice %v, want one only for a spot machine", spot, got)
		}
	}
}

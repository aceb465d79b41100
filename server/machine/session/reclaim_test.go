package session

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// Safeguard: An agent's notice counts only if its own machine is a spot machine.
func TestOnlyASpotMachineIsReclaimed(t *testing.T) {
	m := startServer(t, nil)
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

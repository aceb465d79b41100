package session

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// After a restore, a machine with a newer configuration gets no desired state. It must still get revocations of SSH certificates.
func TestSSHRevocationsArriveDuringARecovery(t *testing.T) {
	r := startRestorable(t)
	a := r.addReadyMachine("m-1", "db", 1)
	// Take a snapshot, give the machine a newer time zone, and restore the snapshot.
	r.save()
	r.applyPool("db", 1, "Europe/Berlin")
	r.update(a)
	r.restore()
	revoke := func(id string) {
		revocation := &raftlogv1.Revocation{Id: id, Time: timestamppb.Now()}
		r.log.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_Revoke{Revoke: &raftlogv1.Revoke{Revocation: revocation}}})
	}
	revoke("ssh/while-away")
	a.mustConnect(r.testServer)
	a.receive(func(m *agentv1.ServerMessage) bool { return len(m.GetSshAccess().GetRevoked()) == 1 })
	revoke("ssh/while-connected")
	a.receive(func(m *agentv1.ServerMessage) bool { return len(m.GetSshAccess().GetRevoked()) == 2 })
}

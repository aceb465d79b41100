package fsm

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Each revocation of a user's SSH certificates has the next number. Storing any revocation deletes those older than SSHRevokedFor,
// except each user's latest, from which the numbering continues. Of ann's ten old revocations, the ninth must be gone, and the next
// must be 11.
func TestOldSSHRevocationsAreDroppedButTheirNumberingGoesOn(t *testing.T) {
	a := newApplier(state.New().Begin(), 1, 0, &raftlogv1.Request{Time: timestamppb.New(start)})
	a.PutCluster(&provisionrv1.Cluster{FeatureLevel: Level})
	user := &provisionrv1.User{Metadata: &provisionrv1.Metadata{Name: "ann", Uid: "u"}}
	a.Put(user)
	for range 10 {
		next, _ := a.NextSSHRevocation(user)
		a.revokeSSH(next)
	}
	a.now = timestamppb.New(start.Add(state.SSHRevokedFor))
	a.revokeSSH(&raftlogv1.Revocation{Id: "ssh/token/ci/v"})
	if next, _ := a.NextSSHRevocation(user); next.Id != "ssh/user/ann/u/11" || a.Revocation("ssh/user/ann/u/9") != nil {
		t.Errorf("next revocation = %s, ninth = %v; want number 11 and the ninth dropped", next.Id, a.Revocation("ssh/user/ann/u/9"))
	}
}

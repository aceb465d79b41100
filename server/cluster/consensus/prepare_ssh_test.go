package consensus

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// A user and a token that were created after a snapshot disappear when it is restored, so their SSH certificates must be revoked.
func TestRestoreRevokesTheSSHCertificatesOfWhatItForgets(t *testing.T) {
	current, saved := stateWithServers(t, map[string]string{"a": "key"}), stateWithServers(t, map[string]string{"a": "key"})
	user := &provisionrv1.User{Metadata: &provisionrv1.Metadata{Name: "ann"}, Spec: &provisionrv1.UserSpec{Role: provisionrv1.Role_ROLE_OPERATOR}}
	token := &provisionrv1.Token{Metadata: &provisionrv1.Metadata{Name: "ci", Uid: "u"}, User: "bob"}
	tx := current.Begin()
	tx.PutCluster(&provisionrv1.Cluster{Id: "c-1", Incarnation: 1, FeatureLevel: fsm.Level})
	tx.Put(user)
	tx.Put(token)
	must(t, tx.Commit())
	current.Publish()
	ofUser, _ := current.Read().NextSSHRevocation(user)

	result, _, err := simulateRestore(t, current, saved)
	must(t, err)
	for _, id := range []string{ofUser.Id, state.SSHRevocationOf(token).Id} {
		if result.Revocation(id) == nil {
			t.Errorf("%s is not revoked", id)
		}
	}
}

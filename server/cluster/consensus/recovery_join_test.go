package consensus

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// launchingWith returns a state whose join key has the given salt, and in which machine m-1 is in the given phase. A machine joins the
// cluster with a one-time token that is derived from that key.
func launchingWith(t *testing.T, salt string, phase provisionrv1.Phase) *state.Store {
	t.Helper()
	store := stateWithServers(t, map[string]string{"a": "key"}, "a")
	tx := store.Begin()
	tx.ReplaceJoinKey([]byte(salt))
	tx.Put(&provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: "m-1"}, Spec: &provisionrv1.MachineSpec{Pool: "web", Slot: "web-1", Index: 1},
		Status: &provisionrv1.MachineStatus{Phase: phase, Attempt: 1},
	})
	must(t, tx.Commit())
	store.Publish()
	return store
}

// Machines' join tokens are derived from the join key's salt. A restore must keep the rotated salt. A machine's token from the old salt
// stays valid only if the machine is still booting.
func TestRestoreKeepsTheRotatedJoinKey(t *testing.T) {
	for phase, wantRevoked := range map[provisionrv1.Phase]bool{provisionrv1.Phase_PHASE_BOOTING: false, provisionrv1.Phase_PHASE_READY: true} {
		running := launchingWith(t, "old", phase)
		rotate := &raftlogv1.Command_RotateJoinKey{RotateJoinKey: &raftlogv1.RotateJoinKey{Salt: []byte("new")}}
		must(t, amend(running, nil, []*raftlogv1.Command{{Kind: rotate}}))
		s, _, err := simulateRestore(t, running, launchingWith(t, "old", provisionrv1.Phase_PHASE_LAUNCHING))
		must(t, err)
		salt, token := s.SealedKey().GetJoinSalt(), s.JoinToken("m-1")
		if string(salt) != "new" || string(token.GetSalt()) != "old" || token.GetRevoked() != wantRevoked {
			t.Errorf("%s: salt = %q, token = %v; want the new salt, and an old token with revoked = %t", phase, salt, token, wantRevoked)
		}
	}
}

// If all servers were lost, it is unknown whether the join key was rotated after the snapshot, so it is replaced. A machine that is
// still starting keeps its token, which may already be in its user-data.
func TestRestoreWithoutServersReplacesTheJoinKey(t *testing.T) {
	for _, phase := range []provisionrv1.Phase{provisionrv1.Phase_PHASE_PENDING, provisionrv1.Phase_PHASE_BOOTING} {
		store := launchingWith(t, "old", phase)
		must(t, BeginRecovery(store, nil, nil))
		salt, token := store.Read().SealedKey().GetJoinSalt(), store.Read().JoinToken("m-1")
		if len(salt) != 32 || string(token.GetSalt()) != "old" || token.GetRevoked() {
			t.Errorf("%s: salt = %q, token = %v; want a random salt and a valid old token", phase, salt, token)
		}
	}
}

// The snapshot has two tokens that the running cluster lacks. A server's token is ended by deleting its record. A machine's token is
// derived from the key, so its record must stay and mark it as revoked.
func TestRestoreRevivesNoJoinToken(t *testing.T) {
	saved := stateWith(t, &raftlogv1.JoinToken{Id: "server"}, &raftlogv1.JoinToken{Id: "m-1", Attempt: 1})
	s, _, err := simulateRestore(t, stateWith(t), saved)
	must(t, err)
	if s.JoinToken("server") != nil || !s.JoinToken("m-1").GetRevoked() {
		t.Errorf("tokens = %v, want the server's deleted and the machine's revoked", slices.Collect(s.JoinTokens()))
	}
}

package consensus

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// keepJoinTokensRevoked prevents a restore from reviving the tokens with which servers and machines join. It gives the restored
// snapshot, tx, the running cluster's join key, from which machines' tokens are derived, and revokes each token that is not valid in
// the running cluster's state, before.
func keepJoinTokensRevoked(tx *state.Tx, before *state.Snapshot) {
	if salt := before.SealedKey().GetJoinSalt(); len(salt) > 0 && tx.SealedKey() != nil && !bytes.Equal(salt, tx.SealedKey().GetJoinSalt()) {
		tx.ReplaceJoinKey(salt)
	}
	for token := range before.JoinTokens() {
		saved := tx.JoinToken(token.GetId())
		if state.IsMachineToken(token) && (saved == nil || saved.GetAttempt() == token.GetAttempt()) {
			tx.Put(token)
		}
	}
	for _, token := range slices.Collect(tx.JoinTokens()) {
		used := before.Machine(token.GetId()).GetStatus().GetSessionSeen()
		if used || !proto.Equal(token, before.JoinToken(token.GetId())) || !tx.MayHoldJoinTokens(token.GetHolders()...) {
			tx.EndJoinToken(token)
		}
	}
}

// renewJoinKey replaces a snapshot's join key when all servers were lost, because nothing shows whether it had been rotated since.
// Adoption tokens stay valid, and are listed for review like other tokens.
func renewJoinKey(scratch *state.Store) error {
	saved := scratch.Read()
	if saved.SealedKey() == nil {
		return nil
	}
	tx := scratch.Begin()
	tx.ReplaceJoinKey(state.NewJoinSalt())
	for m := range saved.Machines() {
		id, status := m.GetMetadata().GetName(), m.GetStatus()
		static := saved.Provider(m.GetSpec().GetProvider()).GetSpec().GetStatic() != nil
		if token := saved.AdoptionToken(id); token != nil && !status.GetSessionSeen() {
			tx.Put(token)
		} else if !static && status.GetPhase() == provisionrv1.Phase_PHASE_PENDING {
			// Its launch may have begun after the snapshot, and must be repeated with the same user data.
			tx.Put(&raftlogv1.JoinToken{Id: id, Attempt: status.GetAttempt() + 1, Salt: saved.SealedKey().GetJoinSalt()})
		}
	}
	defer scratch.Publish()
	return tx.Commit()
}

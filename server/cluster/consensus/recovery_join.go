package consensus

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// keepJoinTokensRevoked prevents a restore from reviving the one-time tokens with which servers and machines join the cluster. tx edits
// the snapshot that is being restored, and before is the running cluster's state.
//
// Machines' tokens are derived from the join key, which is rotated by replacing its salt. The snapshot therefore gets the current salt.
// Individual tokens can also have a stored record, and those records are reconciled one by one.
func keepJoinTokensRevoked(tx *state.Tx, before *state.Snapshot) {
	if salt := before.SealedKey().GetJoinSalt(); len(salt) > 0 && tx.SealedKey() != nil && !bytes.Equal(salt, tx.SealedKey().GetJoinSalt()) {
		tx.ReplaceJoinKey(salt)
	}
	// Copy the current records of machines' tokens, unless the snapshot has a record for a different launch attempt.
	for token := range before.JoinTokens() {
		saved := tx.JoinToken(token.GetId())
		if state.IsMachineToken(token) && (saved == nil || saved.GetAttempt() == token.GetAttempt()) {
			tx.Put(token)
		}
	}
	// Revoke each token that has been used, whose record has since changed or been deleted, or whose holders lack the permission to
	// have it.
	for _, token := range slices.Collect(tx.JoinTokens()) {
		// A machine's token has the machine's ID, and is used up once its agent has opened a session.
		used := before.Machine(token.GetId()).GetStatus().GetSessionSeen()
		if used || !proto.Equal(token, before.JoinToken(token.GetId())) || !tx.MayHoldJoinTokens(token.GetHolders()...) {
			tx.EndJoinToken(token)
		}
	}
}

// renewJoinKey replaces a snapshot's join key when all servers were lost, because it is then unknown whether the key was rotated after
// the snapshot. It also ends the unused tokens of servers and adopted machines, which may have been used or deleted since.
func renewJoinKey(scratch *state.Store) error {
	saved := scratch.Read()
	if saved.SealedKey() == nil {
		return nil
	}
	tx := scratch.Begin()
	tx.ReplaceJoinKey(state.NewJoinSalt())
	for token := range saved.JoinTokens() {
		if !state.IsMachineToken(token) {
			tx.EndJoinToken(token)
		}
	}
	for m := range saved.Machines() {
		id, status := m.GetMetadata().GetName(), m.GetStatus()
		static := saved.Provider(m.GetSpec().GetProvider()).GetSpec().GetStatic() != nil
		if !static && status.GetPhase() == provisionrv1.Phase_PHASE_PENDING {
			// The machine's launch may have begun after the snapshot. The retry must use the same user-data, so keep the old token
			// valid.
			tx.Put(&raftlogv1.JoinToken{Id: id, Attempt: status.GetAttempt() + 1, Salt: saved.SealedKey().GetJoinSalt()})
		}
	}
	defer scratch.Publish()
	return tx.Commit()
}

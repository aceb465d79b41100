package state

import (
	"crypto/rand"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// NewJoinSalt returns the random part of a new join key or adoption token.
func NewJoinSalt() []byte {
	salt := make([]byte, 32)
	rand.Read(salt)
	return salt
}

// IsMachineToken reports whether a join token, the secret with which a new machine or server first authenticates to the cluster, is a
// machine's. Only a machine's token belongs to a launch attempt.
func IsMachineToken(t *raftlogv1.JoinToken) bool { return t.GetAttempt() > 0 }

// MayHoldJoinTokens reports whether all the users may have join tokens, which requires being an enabled admin.
func (s *Snapshot) MayHoldJoinTokens(users ...string) bool {
	return !slices.ContainsFunc(users, func(name string) bool {
		user := s.User(name).GetSpec()
		return user.GetRole() != provisionrv1.Role_ROLE_ADMIN || user.GetDisabled()
	})
}

// AdoptionToken returns the valid join token that a user was given to adopt a machine (to add an existing host to a pool), or nil.
func (s *Snapshot) AdoptionToken(machineID string) *raftlogv1.JoinToken {
	t, m := s.JoinToken(machineID), s.Machine(machineID)
	if !s.joinsByAdoption(m) || t.GetRevoked() || t.GetAttempt() != m.GetStatus().GetAttempt() {
		return nil
	}
	return t
}

func (s *Snapshot) joinsByAdoption(m *provisionrv1.Machine) bool {
	return s.Provider(m.GetSpec().GetProvider()).GetSpec().GetStatic() != nil
}

// UnusedJoinTokens returns the tokens that people were given, and with which a new server or machine can still join.
func (s *Snapshot) UnusedJoinTokens(now time.Time) (unused []*provisionrv1.UnusedJoinToken) {
	for t := range s.JoinTokens() {
		m := s.Machine(t.GetId())
		// A server's token works until it expires or the server that used it has become a member.
		admitsServer := t.GetExpires().AsTime().After(now) && s.Member(t.GetUsedBy()) == nil
		// An adoption token works until the machine's agent has connected for the first time.
		admitsMachine := s.AdoptionToken(t.GetId()) != nil && !m.GetStatus().GetSessionSeen()
		if admitsServer || admitsMachine {
			unused = append(unused, &provisionrv1.UnusedJoinToken{
				Id: t.GetId(), Slot: m.GetSpec().GetSlot(), Holders: t.GetHolders(), Expires: t.GetExpires(),
			})
		}
	}
	return unused
}

// EndJoinToken revokes a token. A machine's token is marked as revoked instead of being deleted, because a machine without a record can
// join with the token that is derived from the cluster's join key.
func (tx *Tx) EndJoinToken(t *raftlogv1.JoinToken) {
	if IsMachineToken(t) {
		tx.Put(&raftlogv1.JoinToken{Id: t.GetId(), Attempt: t.GetAttempt(), Salt: t.GetSalt(), Revoked: true})
	} else {
		tx.Delete(t)
	}
}

// ReplaceJoinKey rotates the key from which machines' join tokens are derived. Machines that are being launched keep their tokens,
// because they already have them, and because providers refuse a repeated launch whose user data differs.
func (tx *Tx) ReplaceJoinKey(salt []byte) {
	preserved := tx.tokensOfLaunches()
	for _, t := range slices.Collect(tx.JoinTokens()) {
		if IsMachineToken(t) {
			tx.Delete(t)
		}
	}
	for _, t := range preserved {
		tx.Put(t)
	}
	key := proto.CloneOf(tx.SealedKey())
	key.JoinSalt = salt
	tx.PutSealedKey(key)
}

// tokensOfLaunches returns records that preserve the tokens of the launches under way. A slot that waits for adoption is not among
// them, because it may wait for months.
func (s *Snapshot) tokensOfLaunches() (tokens []*raftlogv1.JoinToken) {
	keep := func(id string, attempt uint32, used bool) {
		t := s.JoinToken(id)
		if t == nil || t.GetAttempt() != attempt {
			t = &raftlogv1.JoinToken{Id: id, Attempt: attempt, Salt: s.SealedKey().GetJoinSalt(), Revoked: used}
		}
		tokens = append(tokens, t)
	}
	for m := range s.Machines() {
		switch status := m.GetStatus(); status.GetPhase() {
		case provisionrv1.Phase_PHASE_LAUNCHING, provisionrv1.Phase_PHASE_BOOTING, provisionrv1.Phase_PHASE_JOINING:
			if !s.joinsByAdoption(m) {
				keep(m.GetMetadata().GetName(), status.GetAttempt(), status.GetSessionSeen())
			}
		}
	}
	// The temporary machines that bake images join with tokens too.
	for b := range s.Bakes() {
		if b.GetLaunch() != nil {
			keep(b.GetId(), b.GetLaunch().GetAttempt(), false)
		}
	}
	return tokens
}

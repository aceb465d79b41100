package fsm

import (
	"cmp"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
)

// maxSSHRevocationsPerUser limits how many entries a user can add to every machine's SSH revocation list by signing in and out. At the
// limit, sign-ins are refused, because a revocation must never be refused.
const maxSSHRevocationsPerUser = 1024

// revokeSSHOfUser revokes a user's SSH certificates if a change has removed a permission that they depend on.
func (a *applier) revokeSSHOfUser(before, after *provisionrv1.User) {
	if state.LosesSSH(before, after) {
		next, _ := a.NextSSHRevocation(before)
		a.revokeSSH(next)
	}
}

// revokeSSHOfToken revokes the SSH certificates that a token, or a session that began with it, may have asked for.
func (a *applier) revokeSSHOfToken(token *provisionrv1.Token) {
	if rights := state.RightsOf(a.User(token.GetUser())).Through(token); len(rights.SSHPrincipals()) > 0 {
		a.revokeSSH(state.SSHRevocationOf(token))
	}
}

// revokeSSH stores a revocation, and deletes the revocations that machines no longer need. Each user's latest revocation stays, because
// the next one's number is derived from it.
func (a *applier) revokeSSH(wanted *raftlogv1.Revocation) {
	if a.Replays(replay.AccessOutlivesUsers) || a.Revocation(wanted.GetId()) != nil {
		return
	}
	a.Put(&raftlogv1.Revocation{Id: wanted.GetId(), Subject: clip(wanted.GetSubject(), 2*maxName), Time: cmp.Or(wanted.GetTime(), a.now)})
	for r := range a.SSHRevocations() {
		if a.enforced(r) {
			continue
		}
		if _, last := a.NextSSHRevocation(a.User(strings.TrimPrefix(r.GetSubject(), "user/"))); r.GetId() != last {
			a.Delete(r)
		}
	}
}

// enforced reports whether machines still need a revocation.
func (a *applier) enforced(r *raftlogv1.Revocation) bool {
	return a.now.AsTime().Sub(r.GetTime().AsTime()) < state.SSHRevokedFor
}

// limitSignOuts refuses a new session to a user who has reached [maxSSHRevocationsPerUser].
func (a *applier) limitSignOuts(user string) *errs.Error {
	var ended int
	for r := range a.SSHRevocations() {
		if r.GetSubject() == "user/"+user && a.enforced(r) {
			ended++
		}
	}
	if ended < maxSSHRevocationsPerUser {
		return nil
	}
	return errs.New(errs.Exhausted, "cannot sign in: %d sessions and tokens of user %s were ended in the last two days", ended, user).
		WithHint("use a token from `provisionr token create` meanwhile")
}

package fsm

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/lasting"
	"github.com/provisionr/provisionr/server/state/replay"
)

// userChanged is called after a user was created (before is nil), changed, or deleted (after is nil). It revokes the SSH certificates
// and join tokens to which the user has lost the right, and stores attributions: records of access that outlasts a user, for an admin
// to review.
//
// API tokens, client certificates, runs and approvals need no action here, because they are checked against the user whenever they are
// used. Package lasting has the whole list.
func (a *applier) userChanged(before, after *provisionrv1.User) {
	if a.Replays(replay.AccessOutlivesUsers) {
		return
	}
	if after != nil {
		a.attributeNewAccess(before, after)
	}
	if before == nil {
		return
	}
	a.revokeSSHOfUser(before, after)
	a.endJoinTokens(before.GetMetadata().GetName())
	if after == nil || lasting.Shrinks(before, after) {
		a.rememberAccess(before)
	}
}

// attributeNewAccess records who gave another user more rights, or let more people sign in as that user.
func (a *applier) attributeNewAccess(before, after *provisionrv1.User) {
	name := after.GetMetadata().GetName()
	if before == nil || !state.RightsOf(before).Covers(state.RightsOf(after)) {
		a.attributeToCaller(&raftlogv1.Attribution{Kind: lasting.User, Name: name, Subject: name})
	}
	for _, claim := range state.SignInClaims(after) {
		if !state.Admits(before, claim) {
			a.attributeToCaller(&raftlogv1.Attribution{Kind: lasting.SignIn, Name: claim, Subject: name})
		}
	}
}

// rememberAccess stores attributions for facts that are lost with a user's former record: the pools on which the user had root access,
// and the other users as whom the same people can sign in.
func (a *applier) rememberAccess(former *provisionrv1.User) {
	const operator = provisionrv1.Role_ROLE_OPERATOR
	name := former.GetMetadata().GetName()
	if state.HighestRole(former) >= operator {
		a.attributeTo(name, &raftlogv1.Attribution{Kind: lasting.Changes})
	}
	if former.GetSpec().GetRole() >= operator {
		a.attributeTo(name, &raftlogv1.Attribution{Kind: lasting.Root, Name: "all pools"})
	}
	for _, grant := range former.GetSpec().GetGrants() {
		if grant.GetRole() >= operator {
			a.attributeTo(name, &raftlogv1.Attribution{Kind: lasting.Root, Name: "pool " + grant.GetPool()})
		}
	}
	for _, claim := range state.SignInClaims(former) {
		for other := range a.Users() {
			if state.Admits(other, claim) {
				a.attributeTo(name, &raftlogv1.Attribution{Kind: lasting.SignIn, Name: claim, Subject: other.GetMetadata().GetName()})
			}
		}
	}
}

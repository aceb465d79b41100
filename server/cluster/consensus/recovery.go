package consensus

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/lasting"
	"github.com/provisionr/provisionr/server/state/restored"
)

// maxAccessListed bounds the users, tokens and keys that a recovery lists by name.
const maxAccessListed = 100

// BeginRecovery puts a snapshot that is about to be restored into recovery mode, in which the cluster changes no machines, because the
// snapshot may be out of date. It also deals with the credentials that the restore would bring back. For example, a token that was
// deleted after the snapshot was taken is deleted again.
//
// scratch is a private copy of the snapshot, whose incarnation (a number that rises with each restore) has already been raised. before
// is the state that the snapshot replaces, or nil if all servers were lost. In that case the takeover suspends the credentials that the
// API checks, and BeginRecovery ends the others.
func BeginRecovery(scratch *state.Store, before *state.Snapshot, caller *provisionrv1.Caller) error {
	saved, begin := scratch.Read(), &raftlogv1.BeginRecovery{}
	commands := []*raftlogv1.Command{{Kind: &raftlogv1.Command_BeginRecovery{BeginRecovery: begin}}}
	if before == nil {
		commands = append(commands, revokeAllSSH(saved)...)
		if err := renewJoinKey(scratch); err != nil {
			return err
		}
	} else {
		begin.Revived = slices.Concat(forgottenRuns(before, saved), lostProtections(before, saved), truncateAccessList(revivedAccess(before, saved)))
		// The servers are the same as before, whichever servers the snapshot was taken on.
		if err := cmp.Or(keepAccessRevoked(scratch, before), setTakeover(scratch, before.Cluster().GetTakeover())); err != nil {
			return err
		}
	}
	return amend(scratch, caller, commands)
}

// setTakeover replaces the takeover in a private state.
func setTakeover(scratch *state.Store, takeover *provisionrv1.Takeover) error {
	tx := scratch.Begin()
	cluster := state.ShallowCopy(tx.Cluster())
	cluster.Takeover = takeover
	tx.PutCluster(cluster)
	defer scratch.Publish()
	return tx.Commit()
}

// revokeAllSSH returns the commands that revoke the SSH certificates of a snapshot's users. Machines accept those without asking a
// server, so they cannot be suspended. A user who has access gets a new one automatically.
func revokeAllSSH(saved *state.Snapshot) (commands []*raftlogv1.Command) {
	for user := range saved.Users() {
		if state.LosesSSH(user, nil) {
			next, _ := saved.NextSSHRevocation(user)
			commands = append(commands, &raftlogv1.Command{Kind: &raftlogv1.Command_Revoke{Revoke: &raftlogv1.Revoke{Revocation: next}}})
		}
	}
	return commands
}

// keepAccessRevoked removes from a snapshot the permissions and tokens that were revoked after it was taken. A deleted user comes back
// disabled, because the restore may be meant to undo that deletion.
func keepAccessRevoked(scratch *state.Store, before *state.Snapshot) error {
	saved, tx := scratch.Read(), scratch.Begin()
	for user := range saved.Users() {
		switch current := before.User(user.GetMetadata().GetName()); {
		case current == nil:
			user = proto.CloneOf(user)
			proto.Merge(user, &provisionrv1.User{Spec: &provisionrv1.UserSpec{Disabled: true}})
			tx.Put(user)
		case allowsMore(user, current):
			tx.Put(current)
		}
	}
	// If no enabled admin is left, copy the current admins so that the cluster can still be administered.
	if !slices.ContainsFunc(slices.Collect(tx.Users()), isAdmin) {
		for user := range before.Users() {
			if isAdmin(user) {
				tx.Put(user)
			}
		}
	}
	for token := range saved.Tokens() {
		if !bytes.Equal(token.GetSecretSha256(), before.Token(token.GetMetadata().GetName()).GetSecretSha256()) {
			tx.Delete(token)
		}
	}
	keepJoinTokensRevoked(tx, before)
	// Copy the attributions that still apply. They record which user made a change that outlasts that user's access.
	for row := range before.Attributions("") {
		if lasting.InForce(&tx.Snapshot, row, time.Now()) {
			tx.Put(row)
		}
	}
	defer scratch.Publish()
	return tx.Commit()
}

func isAdmin(u *provisionrv1.User) bool {
	return u.GetSpec().GetRole() == provisionrv1.Role_ROLE_ADMIN && !u.GetSpec().GetDisabled()
}

// allowsMore reports whether a user's record in the snapshot may permit something that the current record does not.
func allowsMore(saved, current *provisionrv1.User) bool {
	savedSpec, currentSpec := saved.GetSpec(), current.GetSpec()
	for _, grant := range savedSpec.GetGrants() {
		covers := func(g *provisionrv1.Grant) bool {
			return g.GetPool() == grant.GetPool() && g.GetRole() >= grant.GetRole() && len(state.GrantBeyond(grant, g)) == 0
		}
		if !slices.ContainsFunc(currentSpec.GetGrants(), covers) {
			return true
		}
	}
	recreated := saved.GetMetadata().GetUid() != current.GetMetadata().GetUid()
	otherPeople := savedSpec.GetOidc() != nil && !proto.Equal(savedSpec.GetOidc(), currentSpec.GetOidc())
	return recreated || otherPeople || currentSpec.GetDisabled() || savedSpec.GetRole() > currentSpec.GetRole()
}

// revivedAccess lists the users and keys of a snapshot that the running cluster had deleted or replaced.
func revivedAccess(before, saved *state.Snapshot) (all []*provisionrv1.RecoveryDifference) {
	add := func(kind, name, message, onResume string) {
		all = append(all, &provisionrv1.RecoveryDifference{Kind: kind, Name: name, Message: message, OnResume: onResume})
	}
	for key := range saved.Authorities() {
		current := before.Authority(key.GetId())
		expiresSinceSnapshot := current.GetUntil() != nil && key.GetUntil() == nil
		ended := current == nil || current.GetState() == "retired" || expiresSinceSnapshot
		if key.GetState() != "retired" && ended {
			add("key", key.GetId(), "it had been replaced, and is trusted again; repeat "+restored.RotateCommand(key), "it stays trusted")
		}
	}
	for key := range saved.ZoneKeys() {
		if name := key.GetMetadata().GetName(); before.ZoneKey(name) == nil && key.GetState() == "active" {
			add("zone key", name, "it had been removed, and signs again; compare `provisionr dns keys` with the parent zone", "it keeps signing")
		}
	}
	for peer := range saved.VpnPeers() {
		if name := peer.GetMetadata().GetName(); before.VpnPeer(name).GetSpec().GetPublicKey() != peer.GetSpec().GetPublicKey() {
			add("vpn peer", name, "its key had been deleted or replaced, and is back", "the old key can connect")
		}
	}
	for user := range saved.Users() {
		if name := user.GetMetadata().GetName(); before.User(name) == nil {
			add("user", name, "the user had been deleted, and is back but disabled; delete or apply it", "the user stays disabled")
		}
	}
	return all
}

// forgottenRuns lists the unfinished workflow runs that a snapshot lacks. Agents keep executing the scripts that those runs have
// started.
func forgottenRuns(before, saved *state.Snapshot) (all []*provisionrv1.RecoveryDifference) {
	for run := range before.ActiveRuns() {
		if name := run.GetMetadata().GetName(); saved.Run(name).GetMetadata().GetUid() != run.GetMetadata().GetUid() {
			all = append(all, &provisionrv1.RecoveryDifference{
				Kind: "forgotten run", Name: name,
				Message:  "it was unfinished and is not in the snapshot; a script that it has started may still be running, so check its machines",
				OnResume: "nothing stops or waits for that script, and neither its remaining steps nor its undo steps run",
			})
		}
	}
	return all
}

// lostProtections lists the protected pools that a snapshot has without their protection.
func lostProtections(before, saved *state.Snapshot) (all []*provisionrv1.RecoveryDifference) {
	for pool := range saved.Pools() {
		if name := pool.GetMetadata().GetName(); state.Protected(before.Pool(name)) && !state.Protected(pool) {
			all = append(all, restored.LostProtection(name))
		}
	}
	return all
}

// truncateAccessList replaces the entries beyond [maxAccessListed] with one that counts them.
func truncateAccessList(all []*provisionrv1.RecoveryDifference) []*provisionrv1.RecoveryDifference {
	if len(all) <= maxAccessListed {
		return all
	}
	return append(all[:maxAccessListed], &provisionrv1.RecoveryDifference{
		Kind: "access", Name: fmt.Sprintf("of %d others", len(all)-maxAccessListed), Message: "see `provisionr get users` and `provisionr token list`",
	})
}

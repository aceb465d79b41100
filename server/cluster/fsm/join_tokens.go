package fsm

import (
	"crypto/subtle"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/lasting"
)

// maxJoinTokens limits the unexpired tokens with which new servers can join. Machines' tokens share the table but need no limit,
// because each machine has at most one.
const maxJoinTokens = 1000

// putJoinToken stores a new single-use token with which a server can join the cluster, and deletes expired ones. A token's holders are
// the users who were given it.
func (a *applier) putJoinToken(wanted *raftlogv1.JoinToken) *errs.Error {
	if err := rules.Name("join token", wanted.GetId()); err != nil {
		return err
	}
	if len(wanted.GetSecretSha256()) != 32 || !wanted.GetExpires().IsValid() {
		return errs.New(errs.Invalid, "a join token needs a hash and an expiry")
	}
	if a.JoinToken(wanted.GetId()) != nil {
		return errs.New(errs.Exists, "join token %s exists already", wanted.GetId())
	}
	if !a.MayHoldJoinTokens(wanted.GetHolders()...) {
		return errs.New(errs.Denied, "only an admin can create a join token")
	}
	valid := 0
	for t := range a.JoinTokens() {
		switch {
		case state.IsMachineToken(t):
		case t.GetExpires().AsTime().Before(a.now.AsTime()):
			a.Delete(t)
		default:
			valid++
		}
	}
	if valid >= maxJoinTokens {
		return errTableFull("join tokens", maxJoinTokens).WithHint("wait until some expire")
	}
	a.Put(proto.CloneOf(wanted))
	return nil
}

// useJoinToken spends a server's single-use join token. The same server may repeat the call.
func (a *applier) useJoinToken(c *raftlogv1.UseJoinToken) *errs.Error {
	t := a.JoinToken(c.GetId())
	if t == nil || subtle.ConstantTimeCompare(t.GetSecretSha256(), c.GetSecretSha256()) != 1 {
		return errs.New(errs.Denied, "the join token is not valid")
	}
	if t.GetExpires().AsTime().Before(a.now.AsTime()) {
		return errs.New(errs.Denied, "the join token has expired").WithHint("make a new one: provisionr cluster join-token")
	}
	if err := rules.Name("member", c.GetMember()); err != nil {
		return err
	}
	switch t.GetUsedBy() {
	case c.GetMember():
		return nil
	// The token is unused.
	case "":
	default:
		return errs.New(errs.Denied, "the join token was used by server %s", t.GetUsedBy()).WithHint("make a new one: provisionr cluster join-token")
	}
	t = proto.CloneOf(t)
	t.UsedBy = c.GetMember()
	a.Put(t)
	for _, holder := range t.GetHolders() {
		a.attributeTo(holder, &raftlogv1.Attribution{Kind: lasting.Server, Name: c.GetMember()})
	}
	a.record(event.JoinTokenUsed.New(fmt.Sprintf("server %s used join token %s", c.GetMember(), c.GetId())))
	return nil
}

// issueAdoptionToken records that the caller was given the token with which an existing machine is adopted into a slot. It creates the
// token unless a valid one exists.
func (a *applier) issueAdoptionToken(c *raftlogv1.IssueAdoptionToken) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	if m.GetStatus().GetAttempt() == 0 || len(c.GetSalt()) == 0 {
		return errs.New(errs.Invalid, "an adoption token needs a salt and a slot that waits for a machine")
	}
	t := proto.CloneOf(a.AdoptionToken(c.GetId()))
	if t == nil {
		t = &raftlogv1.JoinToken{Id: c.GetId(), Attempt: m.GetStatus().GetAttempt(), Salt: c.GetSalt()}
	}
	if caller := a.request.GetCaller(); caller.GetKind() == "user" && !slices.Contains(t.Holders, caller.GetName()) {
		t.Holders = append(t.Holders, caller.GetName())
	}
	if !a.MayHoldJoinTokens(t.Holders...) {
		return errs.New(errs.Denied, "only an admin can adopt a machine")
	}
	a.Put(t)
	return nil
}

func (a *applier) deleteJoinToken(id string) *errs.Error {
	t := a.JoinToken(state.SafeKey(id))
	// Of machines' tokens, only those for adopting an existing machine can be deleted.
	if t == nil || (state.IsMachineToken(t) && a.AdoptionToken(id) == nil) {
		return rules.NotFound("join token", id).WithHint("`provisionr cluster join-token list` shows the IDs")
	}
	a.EndJoinToken(t)
	a.record(event.JoinTokenDeleted.New(fmt.Sprintf("join token %s was deleted", id)))
	return nil
}

// endJoinTokens revokes the join tokens that were given to a user, unless the user is still an admin. It also revokes used tokens,
// because a server's token can repeat its join, and reusing a machine's token gets the machine quarantined.
func (a *applier) endJoinTokens(user string) {
	if a.MayHoldJoinTokens(user) {
		return
	}
	for _, t := range slices.Collect(a.JoinTokens()) {
		if slices.Contains(t.GetHolders(), user) {
			a.EndJoinToken(t)
		}
	}
}

func (a *applier) rotateJoinKey(salt []byte) *errs.Error {
	if len(salt) == 0 || a.SealedKey() == nil {
		return errs.New(errs.Invalid, "a new join key needs a salt and a data key")
	}
	a.ReplaceJoinKey(salt)
	a.record(event.JoinKeyRotated.New("the key of machines' join tokens was replaced"))
	return nil
}

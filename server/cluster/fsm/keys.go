package fsm

import (
	"crypto/subtle"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
)

const maxJoinTokens = 1000

// putSealedKey replaces the key with a higher version derived from the current one. The second of two updates based on the same version
// is refused, since it would undo the first. So is a key that cannot decrypt all secrets, zone keys and authorities.
func (a *applier) putSealedKey(c *raftlogv1.PutSealedKey) *errs.Error {
	wanted, present := c.GetKey(), a.SealedKey()
	switch {
	case wanted.GetNewest() < wanted.GetOldest():
		return errs.New(errs.Invalid, "the newest data key, %d, is before the oldest, %d", wanted.GetNewest(), wanted.GetOldest())
	case wanted.GetVersion() == 0:
		return errs.New(errs.Invalid, "a data key needs a version")
	case proto.Equal(present, wanted) && len(c.GetSecrets())+len(c.GetZoneKeys()) == 0:
		return nil
	case wanted.GetVersion() <= present.GetVersion():
		return errs.New(errs.Conflict, "the data key is at version %d", present.GetVersion())
	}
	if err := a.reseal(wanted, c.GetSecrets()); err != nil {
		return err
	}
	if err := a.resealZoneKeys(wanted, c.GetZoneKeys()); err != nil {
		return err
	}
	if name := a.leavesBehind(wanted); name != "" {
		return errs.New(errs.Conflict, "data key %d cannot decrypt secret %s", wanted.GetNewest(), name).
			WithHint("the secret was changed while the data key was rotated: try again")
	}
	if name := a.leavesZoneKeyBehind(wanted); name != "" {
		return errs.New(errs.Conflict, "data key %d cannot decrypt zone key %s", wanted.GetNewest(), name).
			WithHint("the zone key was made while the data key was rotated: try again")
	}
	if id := a.leavesAuthorityBehind(wanted); id != "" {
		return errs.New(errs.Conflict, "data key %d cannot decrypt signing key %.16s", wanted.GetNewest(), id).
			WithHint("the signing key was made while the data key was rotated: try again")
	}
	a.PutSealedKey(proto.CloneOf(wanted))
	return nil
}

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
	for t := range a.JoinTokens() {
		if t.GetExpires().AsTime().Before(a.now.AsTime()) {
			a.Delete(t)
		}
	}
	if atLimit(a.JoinTokens(), maxJoinTokens) {
		return full("join tokens", maxJoinTokens).WithHint("wait until some expire")
	}
	a.Put(proto.CloneOf(wanted))
	return nil
}

// useJoinToken admits a member once; the same member may repeat it.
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
	case "":
	default:
		return errs.New(errs.Denied, "the join token was used by server %s", t.GetUsedBy()).WithHint("make a new one: provisionr cluster join-token")
	}
	t = proto.CloneOf(t)
	t.UsedBy = c.GetMember()
	a.Put(t)
	a.event("JoinTokenUsed", fmt.Sprintf("server %s used join token %s", c.GetMember(), c.GetId()), false, "", nil)
	return nil
}

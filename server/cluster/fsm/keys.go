package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// putSealedKey stores a new version of the cluster's data key, which encrypts secrets and private keys, together with the values that
// were re-encrypted with it. The second of two updates based on the same version is refused, because it would undo the first. So is a
// key that cannot decrypt all secrets, DNSSEC keys and certificate authorities.
func (a *applier) putSealedKey(c *raftlogv1.PutSealedKey) *errs.Error {
	wanted, present := proto.CloneOf(c.GetKey()), a.SealedKey()
	if wanted != nil {
		wanted.JoinSalt = present.GetJoinSalt() // Only a rotation of the join key changes it.
	}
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
	if name := a.undecryptableSecret(wanted); name != "" {
		return errs.New(errs.Conflict, "data key %d cannot decrypt secret %s", wanted.GetNewest(), name).
			WithHint("the secret was changed while the data key was rotated: try again")
	}
	if name := a.undecryptableZoneKey(wanted); name != "" {
		return errs.New(errs.Conflict, "data key %d cannot decrypt zone key %s", wanted.GetNewest(), name).
			WithHint("the zone key was made while the data key was rotated: try again")
	}
	if id := a.undecryptableAuthority(wanted); id != "" {
		return errs.New(errs.Conflict, "data key %d cannot decrypt signing key %.16s", wanted.GetNewest(), id).
			WithHint("the signing key was made while the data key was rotated: try again")
	}
	a.PutSealedKey(wanted)
	return nil
}

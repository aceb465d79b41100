package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replay"
	"github.com/provisionr/provisionr/server/state/seal"
)

const maxAuthorities = 64

// authorityStates are in the order in which an authority passes through them.
var authorityStates = []string{"prepared", "active", "retired"}

// putAuthority creates or updates an authority: a key that signs the cluster's TLS certificates, SSH certificates or services'
// certificates. Its private key is sealed (encrypted) with the cluster's data key.
func (a *applier) putAuthority(wanted *raftlogv1.Authority) *errs.Error {
	if id := wanted.GetId(); len(id) != 64 || state.SafeKey(id) != id {
		return errs.New(errs.Invalid, "an authority's id is 64 hexadecimal characters")
	}
	if !slices.Contains(authorityStates, wanted.GetState()) {
		return errs.New(errs.Invalid, "an authority is prepared, active or retired, not %q", clip(wanted.GetState(), maxName))
	}
	present := a.Authority(wanted.GetId())
	if !a.Replays(replay.AuthoritiesOverwritten) {
		if present != nil {
			wanted = a.mergeAuthority(present, wanted)
		} else if err := a.admitAuthority(wanted); err != nil {
			return err
		}
	}
	if err := a.checkPurpose(wanted); err != nil {
		return err
	}
	if present == nil && atLimit(a.Authorities(), maxAuthorities) {
		return errTableFull("authorities", maxAuthorities)
	}
	if proto.Equal(present, wanted) {
		return nil
	}
	a.Put(proto.CloneOf(wanted))
	a.record(event.AuthorityChanged.New(fmt.Sprintf("signing key %.16s is %s", wanted.GetId(), wanted.GetState())))
	return nil
}

// mergeAuthority merges an update that may be based on an outdated record. Re-encrypting the key and retiring the authority each send
// the whole record, and must not undo each other. The earlier end date and the later state win, and the encrypted key is replaced only
// by one that uses the newest data key.
func (a *applier) mergeAuthority(present, wanted *raftlogv1.Authority) *raftlogv1.Authority {
	merged := proto.CloneOf(wanted)
	if until := present.GetUntil(); until != nil && (wanted.GetUntil() == nil || until.AsTime().Before(wanted.GetUntil().AsTime())) {
		merged.Until = until
	}
	if slices.Index(authorityStates, wanted.GetState()) < slices.Index(authorityStates, present.GetState()) {
		merged.State = present.GetState()
	}
	if seal.KeyVersion(wanted.GetSealedKey()) != a.SealedKey().GetNewest() {
		merged.SealedKey = present.GetSealedKey()
	}
	return merged
}

// admitAuthority checks that a new authority is sealed with the current data key. In a full table it takes the place of a retired one.
func (a *applier) admitAuthority(wanted *raftlogv1.Authority) *errs.Error {
	if newest, used := a.SealedKey().GetNewest(), seal.KeyVersion(wanted.GetSealedKey()); newest != 0 && used != newest {
		return errs.New(errs.Conflict, "signing key %.16s is encrypted with data key %d, the current one is %d", wanted.GetId(), used, newest).
			WithHint("the data key was rotated meanwhile: try again")
	}
	all := slices.Collect(a.Authorities())
	if i := slices.IndexFunc(all, func(r *raftlogv1.Authority) bool { return r.GetState() == "retired" }); i >= 0 && len(all) >= maxAuthorities {
		a.Delete(all[i])
	}
	return nil
}

// undecryptableAuthority returns the first authority that the current data keys can decrypt and the given ones cannot, or "".
func (a *applier) undecryptableAuthority(key *raftlogv1.SealedKey) string {
	if a.Replays(replay.AuthoritiesOverwritten) {
		return ""
	}
	for r := range a.Authorities() {
		if used := seal.KeyVersion(r.GetSealedKey()); used >= max(1, a.SealedKey().GetOldest()) && used < key.GetOldest() {
			return r.GetId()
		}
	}
	return ""
}

// checkPurpose validates an authority's purpose ("" for TLS, "ssh" or "services"), which may never change. Only one SSH authority may
// be active, because SSH keys have no validity dates to order them by. A new authority for services may start as active only if no
// other is active; otherwise it must be prepared first.
func (a *applier) checkPurpose(wanted *raftlogv1.Authority) *errs.Error {
	purpose := wanted.GetPurpose()
	if present := a.Authority(wanted.GetId()); present != nil && present.GetPurpose() != purpose {
		return errs.New(errs.Conflict, "signing key %.16s has another purpose", wanted.GetId())
	}
	switch services := purpose == state.PurposeServices; {
	// Several TLS authorities may be active, and an existing authority for services may become active beside another.
	case purpose == "", services && a.Authority(wanted.GetId()) != nil:
		return nil
	case purpose != "ssh" && !services:
		return errs.New(errs.Invalid, "an authority is for TLS, ssh or services, not for %q", clip(purpose, maxName))
	}
	for other := range a.Authorities() {
		bothActive := other.GetState() == "active" && wanted.GetState() == "active"
		if bothActive && other.GetPurpose() == purpose && other.GetId() != wanted.GetId() {
			return errs.New(errs.Conflict, "signing key %.16s is active for %s already", other.GetId(), purpose)
		}
	}
	return nil
}

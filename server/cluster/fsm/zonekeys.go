package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// Bounds of DNSSEC keys.
const (
	maxZoneKeys = 20000
	// maxKeysPerOrigin limits the keys of one zone, so that a response with all of them and their signatures fits a UDP message.
	maxKeysPerOrigin = 5
	// maxKeyCiphertext limits an encrypted private key, in bytes.
	maxKeyCiphertext = 256
	// publicKeySize is that of ECDSA P-256 (RFC 6605 section 4), in bytes.
	publicKeySize = 64
	// maxAhead is how far the signing time may be ahead of the command.
	maxAhead = time.Hour
)

// putZoneKey creates or updates a DNSSEC key. An origin's first key is active immediately, and later ones are published first. So an origin
// with keys always has one active key and at most one published key.
func (a *applier) putZoneKey(wanted *provisionrv1.ZoneKey) *errs.Error {
	name := wanted.GetMetadata().GetName()
	switch signed := wanted.GetSigned(); {
	case !rules.ValidOrigin(wanted.GetOrigin()), wanted.GetTag() > 65535, name != state.ZoneKeyName(wanted.GetOrigin(), wanted.GetTag()):
		return errs.New(errs.Invalid, "%q is not the name of a zone key: it is ORIGIN/TAG", clip(name, rules.MaxFullName))
	case len(wanted.GetPublicKey()) != publicKeySize:
		return errs.New(errs.Invalid, "zone key %s has a public key of %d bytes, not %d", name, len(wanted.GetPublicKey()), publicKeySize)
	case signed != nil && (!signed.IsValid() || signed.AsTime().After(a.now.AsTime().Add(maxAhead))):
		return errs.New(errs.Invalid, "zone key %s: its signatures cannot be from the future", name)
	}
	if present := a.ZoneKey(name); present != nil {
		return a.updateZoneKey(present, wanted)
	}
	return a.createZoneKey(wanted)
}

func (a *applier) createZoneKey(wanted *provisionrv1.ZoneKey) *errs.Error {
	name, origin := wanted.GetMetadata().GetName(), wanted.GetOrigin()
	active, published := a.zoneKeyInState(origin, state.KeyActive), a.zoneKeyInState(origin, state.KeyPublished)
	newest := a.SealedKey().GetNewest()
	switch {
	case len(wanted.GetCiphertext()) == 0 || len(wanted.GetCiphertext()) > maxKeyCiphertext:
		return errs.New(errs.Invalid, "zone key %s has %d bytes of ciphertext: it must have 1 to %d", name, len(wanted.GetCiphertext()), maxKeyCiphertext)
	case wanted.GetKeyVersion() == 0 || (newest != 0 && wanted.GetKeyVersion() != newest):
		return errs.New(errs.Conflict, "zone key %s is encrypted with data key %d, the current one is %d", name, wanted.GetKeyVersion(), newest).
			WithHint("the data key was rotated meanwhile: try again")
	case wanted.GetState() == state.KeyActive && active != nil:
		return errs.New(errs.Conflict, "zone %s has the active key %d already", origin, active.GetTag()).WithHint("publish the new key first")
	case wanted.GetState() == state.KeyPublished && active == nil:
		return errs.New(errs.Conflict, "zone %s has no active key", origin).WithHint("its first key is made when the zone asks for dnssec")
	case wanted.GetState() == state.KeyPublished && published != nil:
		return errs.New(errs.Conflict, "zone %s has the published key %d already", origin, published.GetTag()).
			WithHint("activate that first: provisionr dns activate %s %d", origin, published.GetTag())
	case wanted.GetState() != state.KeyActive && wanted.GetState() != state.KeyPublished:
		return errs.New(errs.Invalid, "a new zone key is published or active, not %q", clip(wanted.GetState(), maxName))
	case atLimit(a.ZoneKeysOf(origin), maxKeysPerOrigin):
		return errs.New(errs.Exhausted, "zone %s has %d keys, which is the limit", origin, maxKeysPerOrigin).
			WithHint("wait until retired ones are removed")
	case atLimit(a.ZoneKeys(), maxZoneKeys):
		return errTableFull("zone keys", maxZoneKeys)
	}
	key := &provisionrv1.ZoneKey{
		Metadata: &provisionrv1.Metadata{Name: name, Generation: 1, Created: a.now},
		Origin:   origin, Tag: wanted.GetTag(), PublicKey: wanted.GetPublicKey(), Ciphertext: wanted.GetCiphertext(), KeyVersion: wanted.GetKeyVersion(),
	}
	a.putKey(key, wanted.GetState(), wanted.GetSigned())
	return nil
}

// updateZoneKey activates a published key and retires the previously active one, or records when an active key re-signed its zone
// and how long its parent's DS record may be cached. Nothing else about a key changes.
func (a *applier) updateZoneKey(present, wanted *provisionrv1.ZoneKey) *errs.Error {
	name, from, to := present.GetMetadata().GetName(), present.GetState(), wanted.GetState()
	switch {
	case !bytes.Equal(present.GetPublicKey(), wanted.GetPublicKey()):
		return errs.New(errs.Conflict, "zone key %s is another key", name).WithHint("make a new one: two keys of a zone have different tags")
	case from == to && to == state.KeyActive:
		key := proto.CloneOf(present)
		key.Signed = cmp.Or(wanted.GetSigned(), key.Signed)
		if wanted.GetDsUntil().AsTime().After(key.GetDsUntil().AsTime()) {
			key.DsUntil = wanted.GetDsUntil()
		}
		if !proto.Equal(key, present) {
			a.Put(key)
			a.dnsChanged = true
		}
		return nil
	case from == to:
		return nil
	case from != state.KeyPublished || to != state.KeyActive:
		return errs.New(errs.Conflict, "zone key %s is %s: it cannot become %s", name, from, clip(to, maxName)).
			WithHint("a key is published, then active, and retired when the next one is active")
	}
	if before := a.zoneKeyInState(present.GetOrigin(), state.KeyActive); before != nil {
		a.putKey(proto.CloneOf(before), state.KeyRetired, nil)
	}
	a.putKey(proto.CloneOf(present), state.KeyActive, wanted.GetSigned())
	return nil
}

// putKey stores a key in a new state.
func (a *applier) putKey(key *provisionrv1.ZoneKey, to string, signed *timestamppb.Timestamp) {
	key.State, key.Since, key.Signed = to, a.now, nil
	if to == state.KeyActive {
		key.Signed = cmp.Or(signed, a.now)
	}
	key.Metadata.Version = a.version
	a.Put(key)
	a.dnsChanged = true
	a.record(event.ZoneKeyChanged.New(fmt.Sprintf("key %d of zone %s is %s", key.GetTag(), key.GetOrigin(), to)))
}

func (a *applier) zoneKeyInState(origin, keyState string) *provisionrv1.ZoneKey {
	for k := range a.ZoneKeysOf(origin) {
		if k.GetState() == keyState {
			return k
		}
	}
	return nil
}

// removeZoneKey deletes a key that is retired or whose zone is no longer signed.
func (a *applier) removeZoneKey(name string) *errs.Error {
	key := a.ZoneKey(clip(state.SafeKey(name), 2*rules.MaxFullName))
	if key == nil {
		return rules.NotFound("zone key", name)
	}
	itsZone := func(z dnszone.SignedZone) bool { return z.Origin == key.GetOrigin() }
	if key.GetState() != state.KeyRetired && slices.ContainsFunc(dnszone.Signed(&a.Snapshot), itsZone) {
		return errs.New(errs.Conflict, "zone key %s is %s, and its zone is signed", key.GetMetadata().GetName(), key.GetState()).
			WithHint("activate another key first")
	}
	a.Delete(key)
	a.dnsChanged = true
	a.record(event.ZoneKeyRemoved.New(fmt.Sprintf("key %d of zone %s was removed", key.GetTag(), key.GetOrigin())))
	return nil
}

// resealZoneKeys stores zone keys that were re-encrypted with a new data key.
func (a *applier) resealZoneKeys(key *raftlogv1.SealedKey, zoneKeys []*provisionrv1.ZoneKey) *errs.Error {
	for _, wanted := range zoneKeys {
		name := clip(state.SafeKey(wanted.GetMetadata().GetName()), 2*rules.MaxFullName)
		present := a.ZoneKey(name)
		switch {
		case present == nil || !bytes.Equal(present.GetPublicKey(), wanted.GetPublicKey()):
			return errs.New(errs.Conflict, "zone key %s was removed while the data key was rotated", name).WithHint("try again")
		case wanted.GetKeyVersion() != key.GetNewest() || len(wanted.GetCiphertext()) == 0 || len(wanted.GetCiphertext()) > maxKeyCiphertext:
			return errs.New(errs.Invalid, "zone key %s is not encrypted with data key %d", name, key.GetNewest())
		}
		resealed := proto.CloneOf(present)
		resealed.Ciphertext, resealed.KeyVersion = wanted.GetCiphertext(), wanted.GetKeyVersion()
		a.Put(resealed)
	}
	return nil
}

// undecryptableZoneKey returns the first zone key whose data key version is outside the range of key, or "".
func (a *applier) undecryptableZoneKey(key *raftlogv1.SealedKey) string {
	for k := range a.ZoneKeys() {
		if k.GetKeyVersion() < key.GetOldest() || k.GetKeyVersion() > key.GetNewest() {
			return k.GetMetadata().GetName()
		}
	}
	return ""
}

package keyfile

import (
	"bytes"
	"io"
	"slices"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"github.com/provisionr/provisionr/internal/pki/expiry"
)

// Keyring has the primary keys and subkeys that may sign and are not revoked.
type Keyring []key

type key struct {
	*packet.PublicKey
	// expires is zero if the key does not expire.
	expires time.Time
	// hasSigningSubkey is set on a primary key that has a subkey for signing, which GnuPG then prefers.
	hasSigningSubkey bool
}

// ParseKeyring reads binary keys, or any number of armoured blocks. It leaves out the keys that it cannot read.
func ParseKeyring(content []byte, now time.Time) Keyring {
	var ring Keyring
	for _, block := range blocks(content, openpgp.PublicKeyType) {
		entities, _ := openpgp.ReadKeyRing(block) // The package manager reports a key that is broken.
		for _, e := range entities {
			ring = append(ring, signingKeys(e, now)...)
		}
	}
	return ring
}

func signingKeys(e *openpgp.Entity, now time.Time) []key {
	self, _ := e.PrimarySelfSignature()
	if self == nil || e.Revoked(now) {
		return nil
	}
	var keys []key
	primaryExpires := expiryOf(e.PrimaryKey, self)
	for _, sub := range e.Subkeys {
		if maySign(sub.PublicKey, sub.Sig) && !sub.Revoked(now) {
			expires := slices.MinFunc([]time.Time{primaryExpires, expiryOf(sub.PublicKey, sub.Sig)}, compareExpiry)
			keys = append(keys, key{PublicKey: sub.PublicKey, expires: expires})
		}
	}
	if maySign(e.PrimaryKey, self) {
		keys = append(keys, key{PublicKey: e.PrimaryKey, expires: primaryExpires, hasSigningSubkey: len(keys) > 0})
	}
	return keys
}

func maySign(k *packet.PublicKey, self *packet.Signature) bool {
	return k.PubKeyAlgo.CanSign() && (self.FlagSign || !self.FlagsValid)
}

// expiryOf reads a key's expiry from its newest self-signature, which is how an owner extends it.
func expiryOf(k *packet.PublicKey, self *packet.Signature) time.Time {
	if self.KeyLifetimeSecs == nil || *self.KeyLifetimeSecs == 0 {
		return time.Time{}
	}
	return k.CreationTime.Add(time.Duration(*self.KeyLifetimeSecs) * time.Second)
}

// compareExpiry orders the zero time, which means never, after all others.
func compareExpiry(a, b time.Time) int {
	if a.IsZero() || b.IsZero() {
		return b.Compare(a)
	}
	return a.Compare(b)
}

// Deadline returns when the last signing key expires. Use it when it is unknown which of the keys signs the repository.
func (r Keyring) Deadline() expiry.Deadline {
	return r.latestDeadline(func(k key) bool { return !k.hasSigningSubkey })
}

// DeadlineFor returns when the keys that have signed an InRelease or Release.gpg file, and their successors, have all expired. A
// successor is a key that was made later. There is no deadline if none of the keys has signed the file.
func (r Keyring) DeadlineFor(signed []byte) expiry.Deadline {
	signers := signersOf(signed)
	var newest time.Time
	for _, k := range r {
		if signers[k.KeyId] && k.CreationTime.After(newest) {
			newest = k.CreationTime
		}
	}
	if newest.IsZero() {
		return expiry.Deadline{}
	}
	return r.latestDeadline(func(k key) bool {
		isSuccessor := k.CreationTime.After(newest) && !k.hasSigningSubkey
		return signers[k.KeyId] || isSuccessor
	})
}

// latestDeadline returns the deadline of the key that expires last among the keys that include selects.
func (r Keyring) latestDeadline(include func(key) bool) expiry.Deadline {
	keys := slices.DeleteFunc(slices.Clone(r), func(k key) bool { return !include(k) })
	if len(keys) == 0 {
		return expiry.Deadline{}
	}
	last := slices.MaxFunc(keys, func(a, b key) int { return compareExpiry(a.expires, b.expires) })
	return expiry.Deadline{What: "key " + last.KeyIdString(), At: last.expires, Notice: expiry.Notice}
}

// signersOf returns the IDs of the keys that a file's signatures name.
func signersOf(signed []byte) map[uint64]bool {
	ids := map[uint64]bool{}
	for _, block := range blocks(signed, openpgp.SignatureType) {
		packets := packet.NewReader(block)
		for p, err := packets.Next(); err == nil; p, err = packets.Next() {
			if s, ok := p.(*packet.Signature); ok && s.IssuerKeyId != nil {
				ids[*s.IssuerKeyId] = true
			}
		}
	}
	return ids
}

// blocks returns the packets of each armoured block of a type, or the content itself if it has no such block. The library alone would
// read only the first block.
func blocks(content []byte, blockType string) []io.Reader {
	head := []byte("-----BEGIN " + blockType + "-----")
	parts := bytes.Split(content, head)
	if len(parts) == 1 {
		return []io.Reader{bytes.NewReader(content)}
	}
	var all []io.Reader
	for _, part := range parts[1:] {
		if block, err := armor.Decode(io.MultiReader(bytes.NewReader(head), bytes.NewReader(part))); err == nil {
			all = append(all, block.Body)
		}
	}
	return all
}

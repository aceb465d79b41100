package ca

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/seal"
)

// purposeZoneKey returns the associated data that binds an encrypted private key to its zone and tag.
func purposeZoneKey(name string) string { return "zone key " + name }

// SealZoneKey encrypts the private part of a DNSSEC key, whose name is ORIGIN/TAG, with the newest data key, whose version it
// returns.
func (a *CA) SealZoneKey(name string, private []byte) (ciphertext []byte, keyVersion uint64, err error) {
	return a.encrypt(purposeZoneKey(name), private)
}

// OpenZoneKey decrypts the private part of a DNSSEC key.
func (a *CA) OpenZoneKey(k *provisionrv1.ZoneKey) ([]byte, error) {
	if k == nil {
		return nil, errs.New(errs.NotFound, "cannot open a zone key that does not exist")
	}
	return a.decrypt(a.config.State(), purposeZoneKey(k.GetMetadata().GetName()), k.GetCiphertext())
}

// zoneKeysPerCommand bounds the zone keys of one command: a log entry holds 1 MiB, a key less than 700 bytes.
const zoneKeysPerCommand = 1000

// resealZoneKeys re-encrypts all zone keys and returns them in parts that fit into a command each.
func resealZoneKeys(records Records, old, ring *seal.Ring) ([][]*provisionrv1.ZoneKey, error) {
	var keys []*provisionrv1.ZoneKey
	for k := range records.ZoneKeys() {
		name := k.GetMetadata().GetName()
		private, err := old.Open(purposeZoneKey(name), k.GetCiphertext())
		if err != nil {
			return nil, err
		}
		resealed := proto.CloneOf(k)
		resealed.KeyVersion = ring.Version()
		if resealed.Ciphertext, err = ring.Seal(purposeZoneKey(name), private); err != nil {
			return nil, err
		}
		keys = append(keys, resealed)
	}
	return slices.Collect(slices.Chunk(keys, zoneKeysPerCommand)), nil
}

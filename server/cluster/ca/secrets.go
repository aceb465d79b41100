package ca

import (
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/seal"
)

// purposeSecret returns the associated data with which a secret is encrypted. It binds the value to its name and revision, so that an
// older value cannot be substituted for a newer one.
func purposeSecret(name string, revision uint64) string {
	return "secret " + name + " " + strconv.FormatUint(revision, 10)
}

// SealSecret encrypts a revision of a user's secret. It uses the newest of the cluster's data keys (the versioned symmetric keys that
// all servers share, in a key ring), and returns that key's version.
func (a *CA) SealSecret(name string, revision uint64, value []byte) (ciphertext []byte, keyVersion uint64, err error) {
	return a.encrypt(purposeSecret(name, revision), value)
}

// OpenSecret decrypts the value of a secret.
func (a *CA) OpenSecret(s *provisionrv1.Secret) ([]byte, error) {
	if s == nil {
		return nil, errs.New(errs.NotFound, "cannot open a secret that does not exist")
	}
	return a.decrypt(a.config.State(), purposeSecret(s.GetMetadata().GetName(), s.GetRevision()), s.GetCiphertext())
}

func (a *CA) encrypt(purpose string, value []byte) (ciphertext []byte, keyVersion uint64, err error) {
	ring, _, err := a.open(a.config.State())
	if err != nil {
		return nil, 0, err
	}
	ciphertext, err = ring.Seal(purpose, value)
	return ciphertext, ring.Version(), err
}

func (a *CA) decrypt(records Records, purpose string, ciphertext []byte) ([]byte, error) {
	ring, _, err := a.open(records)
	if err != nil {
		return nil, err
	}
	return ring.Open(purpose, ciphertext)
}

// resealBytes bounds the ciphertexts of one command, in bytes: a log entry holds 1 MiB.
const resealBytes = 512 << 10

// resealSecrets re-encrypts all values of all secrets and returns them in parts that fit into a command each.
func resealSecrets(records Records, old, ring *seal.Ring) ([][]*provisionrv1.Secret, error) {
	var values []*provisionrv1.Secret
	for s := range records.Secrets() {
		values = append(append(values, s), s.GetEarlier()...)
	}
	var parts [][]*provisionrv1.Secret
	size := resealBytes
	for _, s := range values {
		purpose := purposeSecret(s.GetMetadata().GetName(), s.GetRevision())
		value, err := old.Open(purpose, s.GetCiphertext())
		if err != nil {
			return nil, err
		}
		resealed := &provisionrv1.Secret{
			Metadata: &provisionrv1.Metadata{Name: s.GetMetadata().GetName()}, Revision: s.GetRevision(), KeyVersion: ring.Version(),
		}
		if resealed.Ciphertext, err = ring.Seal(purpose, value); err != nil {
			return nil, err
		}
		if size+len(resealed.Ciphertext) > resealBytes {
			parts, size = append(parts, nil), 0
		}
		last := len(parts) - 1
		parts[last] = append(parts[last], resealed)
		size += len(resealed.Ciphertext)
	}
	return parts, nil
}

// sealedKeyCommands returns the commands that store a ring of the old and new keys, together with the resealed secrets and zone keys.
func sealedKeyCommands(row *raftlogv1.SealedKey, secrets [][]*provisionrv1.Secret, zoneKeys [][]*provisionrv1.ZoneKey) []*raftlogv1.Command {
	var commands []*raftlogv1.Command
	add := func() *raftlogv1.PutSealedKey {
		each := proto.CloneOf(row)
		each.Version += uint64(len(commands))
		c := putSealedKey(each)
		commands = append(commands, c)
		return c.GetPutSealedKey()
	}
	for _, part := range secrets {
		add().Secrets = part
	}
	for _, part := range zoneKeys {
		add().ZoneKeys = part
	}
	if len(commands) == 0 {
		add()
	}
	return commands
}

package dnszone

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/dnsserver/zone"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SameFacts reports whether two versions of a machine's record give the same DNS records about its software (TXT) and its SSH host keys
// (SSHFP). The replicated state machine uses it to decide whether a zone has changed. All servers must reach the same decision, so the
// rule may change only with a new feature level of the cluster.
func SameFacts(before, after *provisionrv1.Machine) bool {
	b, a := before.GetStatus(), after.GetStatus()
	f, g := b.GetFacts(), a.GetFacts()
	sameAgent := b.GetAgent().GetVersion() == a.GetAgent().GetVersion()
	sameSystem := f.GetOsRelease() == g.GetOsRelease() && f.GetKernel() == g.GetKernel()
	if !sameAgent || !sameSystem {
		return false
	}
	return slices.Equal(f.GetSshHostKeys(), g.GetSshHostKeys()) || slices.Equal(hostKeys(f), hostKeys(g))
}

// hostKey is the data of an SSHFP record.
type hostKey struct {
	algorithm uint8
	digest    [sha256.Size]byte
}

// hostKeys returns the sorted, unique digests of a machine's host keys. Keys of unknown types are skipped.
func hostKeys(f *provisionrv1.Facts) []hostKey {
	keys := make([]hostKey, 0, len(f.GetSshHostKeys()))
	for _, text := range f.GetSshHostKeys() {
		kind, rest, _ := strings.Cut(strings.TrimSpace(text), " ")
		encoded, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
		algorithm := sshAlgorithm(kind)
		if key, err := base64.StdEncoding.DecodeString(encoded); err == nil && len(key) > 0 && algorithm != 0 {
			keys = append(keys, hostKey{algorithm, sha256.Sum256(key)})
		}
	}
	slices.SortFunc(keys, func(a, b hostKey) int {
		return cmp.Or(cmp.Compare(a.algorithm, b.algorithm), bytes.Compare(a.digest[:], b.digest[:]))
	})
	return slices.Compact(keys)
}

// sshAlgorithm is the number of a kind of key in SSHFP records (RFC 4255, RFC 6594, RFC 7479), 0 for others.
func sshAlgorithm(kind string) uint8 {
	switch kind {
	case "ssh-rsa":
		return 1
	case "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521":
		return 3
	case "ssh-ed25519":
		return 4
	}
	return 0
}

// appendFacts appends a machine's SSHFP records, and a TXT record with its pool, roles and software as key=value strings (RFC 1464).
func appendFacts(records []zone.Record, name string, pool *provisionrv1.Pool, m *provisionrv1.Machine) []zone.Record {
	facts := m.GetStatus().GetFacts()
	for _, key := range hostKeys(facts) {
		records = append(records, zone.SSHFingerprint(name, key.algorithm, key.digest))
	}
	texts := []string{"pool=" + m.GetSpec().GetPool()}
	for _, fact := range [...][2]string{
		{"roles", strings.Join(pool.GetSpec().GetRoles(), ",")}, {"os", facts.GetOsRelease()}, {"kernel", facts.GetKernel()},
		{"agent", m.GetStatus().GetAgent().GetVersion()},
	} {
		if text := fact[0] + "=" + fact[1]; fact[1] != "" {
			texts = append(texts, text[:min(len(text), 255)])
		}
	}
	return append(records, zone.Text(name, texts...))
}

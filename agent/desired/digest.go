package desired

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Digest is a SHA-256 or SHA-512 sum, depending on its length.
type Digest []byte

// DigestOf returns the digest that a download must have.
func DigestOf(d *agentv1.Download) Digest {
	if len(d.GetSha512()) == sha512.Size {
		return d.GetSha512()
	}
	return d.GetSha256()
}

// Valid reports whether the digest has the length of a supported algorithm.
func (d Digest) Valid() bool { return len(d) == sha256.Size || len(d) == sha512.Size }

// NewHash returns a hash of the digest's algorithm.
func (d Digest) NewHash() hash.Hash {
	if len(d) == sha512.Size {
		return sha512.New()
	}
	return sha256.New()
}

// Hex returns the digest as manifests write it.
func (d Digest) Hex() string { return hex.EncodeToString(d) }

// Labeled prefixes a hexadecimal digest with the name of its algorithm.
func Labeled(hex string) string { return fmt.Sprintf("sha%d %s", max(4*len(hex), 256), hex) }
